package ledger

import (
	"errors"
	"fmt"
	"go/ast"
	"go/token"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/ledger/internal/goldenfile"
	"github.com/quorate/quorate/ledger/internal/ledgertest"
	"github.com/quorate/quorate/ledger/internal/wire"
)

// A replica of a release stops at a command, row or decision that it does not know, so nothing may be
// added to a released format. testdata/formatN.txt describes each since format 4. At a release,
// -golden writes the file of a new format; it never changes an existing one.
func TestReleasedFormatsAreFrozen(t *testing.T) {
	uses := identifierUses()
	for format := uint8(Format4); format <= FormatNow; format++ {
		path := fmt.Sprintf("testdata/format%d.txt", format)
		now := describeFormat(format, uses)
		b, err := os.ReadFile(path)
		if errors.Is(err, os.ErrNotExist) && *goldenfile.Add {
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
	commandTypes := map[wire.Kind]reflect.Type{}
	for _, c := range fullCommands() {
		commandTypes[c.CommandKind()] = reflect.TypeOf(c).Elem()
	}
	for k, info := range wire.Kinds {
		if info.Owner == 0 || info.Since > format {
			continue
		}
		command := commandTypes[wire.Kind(k)]
		list = append(list, fmt.Sprintf("command %03d %s since format %d", k, command.Name(), info.Since))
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
		"audit record fields":   wire.MaskEnd,
		"audit record versions": AuditFormatNow + 1,
		"certificate tiers":     privateConstant("control", "tierEnd"),
		"control tables":        reflect.ValueOf(NewControl(ledgertest.NewMemCold(), func([]byte) {})).Elem().FieldByName("tables").Len(),
		"handoff states":        privateConstant("task", "handoffEnd"),
		"limit phases":          privateConstant("task", "limitPhaseEnd"),
		"limit request states":  privateConstant("task", "requestStateEnd"),
		"limit slot states":     privateConstant("task", "slotStateEnd"),
		"meters":                privateConstant("control", "meterEnd"),
		"outcome codes":         privateConstant("shard", "codeEnd"),
		"reservation states":    privateConstant("task", "reservationEnd"),
		"resolutions":           privateConstant("task", "resolutionEnd"),
		"spec flags":            privateConstant("task", "specFlagsEnd"),
		"step kinds":            privateConstant("task", "stepKindEnd"),
		"step states":           privateConstant("task", "stepStateEnd"),
		"task roles":            privateConstant("task", "roleEnd"),
		"task states":           privateConstant("shard", "stateEnd"),
		"terms flags":           privateConstant("task", "termsFlagsEnd"),
		"transaction flags":     privateConstant("task", "txnFlagsEnd"),
	} {
		list = append(list, fmt.Sprintf("range of %s ends at %d", name, end))
	}
	return list
}

// identifierUses counts the identifiers in the source of the state machines, without their tests.
func identifierUses() map[string]int {
	uses := map[string]int{}
	for _, dir := range []string{"control", "shard", "task", "internal/journal", "internal/wire"} {
		for _, file := range parseSource(token.NewFileSet(), dir) {
			for n := range ast.Preorder(file) {
				if id, ok := n.(*ast.Ident); ok {
					uses[id.Name]++
				}
			}
		}
	}
	return uses
}

func TestEveryCommandKindHasRecordedBytes(t *testing.T) {
	_, encodings := goldenfile.Lines(t, "testdata/commands_v1.txt")
	recorded := map[wire.Kind]bool{}
	for _, b := range encodings {
		recorded[wire.Kind(b[1])] = true
	}
	for k, info := range wire.Kinds {
		if info.Owner != 0 && !recorded[wire.Kind(k)] {
			t.Errorf("kind %d (%s) has no recorded bytes: add an example to fullCommands", k, info.Name)
		}
	}
}
