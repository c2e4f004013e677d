package ledger

import (
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
)

// A replica of a release stops at a command, row or decision that it does not know, so nothing may be
// added to a released format. testdata/formatN.txt describes each since format 4. At a release,
// -golden writes the file of a new format; it never changes an existing one.
func TestReleasedFormatsAreFrozen(t *testing.T) {
	uses := identifierUses(t)
	for format := uint8(Format4); format <= FormatNow; format++ {
		path := fmt.Sprintf("testdata/format%d.txt", format)
		now := describeFormat(format, uses)
		b, err := os.ReadFile(path)
		if errors.Is(err, os.ErrNotExist) && *golden {
			b = []byte(strings.Join(now, "\n") + "\n")
			err = os.WriteFile(path, b, 0o644)
		}
		if errors.Is(err, os.ErrNotExist) && format > Format4 {
			continue // unreleased; `make apidiff` requires the files of releases
		}
		if err != nil {
			t.Fatal(err)
		}
		released := strings.Split(strings.TrimSpace(string(b)), "\n")
		for _, line := range now {
			if !isReleased(released, line) {
				t.Errorf("released format %d does not have %q: put the change behind Format%d", format, line, format+1)
			}
		}
		for _, line := range released {
			if strings.HasPrefix(line, "command ") && !slices.Contains(now, line) {
				t.Errorf("released format %d has lost %q", format, line)
			}
		}
	}
}

// usesLine counts the references to a format in the source. A new condition on a released format changes
// its decisions, so the count may only fall.
const usesLine = "uses of Format%d: %d"

func isReleased(released []string, line string) bool {
	var format, count int
	if _, err := fmt.Sscanf(line, usesLine, &format, &count); err != nil {
		return slices.Contains(released, line)
	}
	return slices.ContainsFunc(released, func(old string) bool {
		var oldFormat, oldCount int
		_, err := fmt.Sscanf(old, usesLine, &oldFormat, &oldCount)
		return err == nil && oldFormat == format && count <= oldCount
	})
}

// describeFormat returns the sorted lines that describe a format and its predecessors. Fields, tables, verbs
// and enumerations do not name their format, so they count towards the newest one.
func describeFormat(format uint8, uses map[string]int) (list []string) {
	for k, info := range commands {
		if info.empty == nil || info.since > format {
			continue
		}
		command := reflect.TypeOf(info.empty()).Elem()
		list = append(list, fmt.Sprintf("command %03d %s since format %d", k, command.Name(), info.since))
		if format == FormatNow {
			list = append(list, describeFields(command)...)
		}
	}
	for f := uint8(Format2); f <= format; f++ {
		list = append(list, fmt.Sprintf(usesLine, f, uses[fmt.Sprint("Format", f)]))
	}
	if format == FormatNow {
		list = append(list, describeStoredValues(uses)...)
	}
	slices.Sort(list)
	return slices.Compact(list)
}

// describeFields returns a line for each exported field that is reachable from a type.
func describeFields(t reflect.Type) (list []string) {
	switch t.Kind() {
	case reflect.Pointer, reflect.Slice, reflect.Array:
		return describeFields(t.Elem())
	case reflect.Struct:
		for f := range t.Fields() {
			if f.IsExported() {
				list = append(list, fmt.Sprintf("field %s.%s", t.Name(), f.Name))
				list = append(list, describeFields(f.Type)...)
			}
		}
	}
	return list
}

func describeStoredValues(uses map[string]int) []string {
	list := describeFields(reflect.TypeFor[Record]())
	for name := range uses {
		if verb, ok := strings.CutPrefix(name, "Verb"); ok && token.IsExported(verb) {
			list = append(list, "verb "+verb)
		}
	}
	for name, end := range map[string]any{
		"audit record fields":   maskEnd,
		"audit record versions": AuditFormatNow + 1,
		"certificate tiers":     tierEnd,
		"control tables":        len(NewControl(newMemCold(), func([]byte) {}).tables),
		"handoff states":        handoffEnd,
		"limit phases":          limitPhaseEnd,
		"limit request states":  requestStateEnd,
		"limit slot states":     slotStateEnd,
		"meters":                meterEnd,
		"outcome codes":         codeEnd,
		"reservation states":    reservationEnd,
		"resolutions":           resolutionEnd,
		"spec flags":            specFlagsEnd,
		"step kinds":            stepKindEnd,
		"step states":           stepStateEnd,
		"task roles":            roleEnd,
		"task states":           stateEnd,
		"terms flags":           termsFlagsEnd,
		"transaction flags":     txnFlagsEnd,
	} {
		list = append(list, fmt.Sprintf("range of %s ends at %d", name, end))
	}
	return list
}

// identifierUses counts the identifiers in the package's source, without its tests.
func identifierUses(t *testing.T) map[string]int {
	t.Helper()
	names, err := filepath.Glob("*.go")
	if err != nil {
		t.Fatal(err)
	}
	uses := map[string]int{}
	for _, name := range names {
		if strings.HasSuffix(name, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		for n := range ast.Preorder(file) {
			if id, ok := n.(*ast.Ident); ok {
				uses[id.Name]++
			}
		}
	}
	return uses
}

func TestEveryCommandKindHasRecordedBytes(t *testing.T) {
	_, encodings := lines(t, "testdata/commands_v1.txt")
	recorded := map[kind]bool{}
	for _, b := range encodings {
		recorded[kind(b[1])] = true
	}
	for k, info := range commands {
		if info.empty != nil && !recorded[kind(k)] {
			t.Errorf("kind %d (%T) has no recorded bytes: give it its own name in commandName", k, info.empty())
		}
	}
}
