//go:build integration

package released

import (
	"cmp"
	"flag"
	"fmt"
	"go/token"
	"go/types"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/chaos/internal/releases"
)

var golden = flag.Bool("golden", false, "add what is new to the lists")

const module = releases.Module

// TestReleasedDeclarations checks that every released exported name still exists with the same
// type.
func TestReleasedDeclarations(t *testing.T) {
	ours, imp := releases.Compiled(t, "../..")
	var lines []string
	moved := map[string]string{} // aliased types, by declaration site
	for _, path := range ours {
		p, err := imp.Import(path)
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range p.Scope().Names() {
			if o := p.Scope().Lookup(name); o.Exported() {
				lines = append(lines, declared(o)...)
				_, named := types.Unalias(o.Type()).(*types.Named) // a type such as [16]byte has not moved
				if alias, ok := o.(*types.TypeName); ok && alias.IsAlias() && named {
					moved[short(types.Unalias(alias.Type()))] = short(alias.Type())
				}
				if alias, ok := o.Type().(*types.Alias); ok && alias.Obj() == o {
					// The target is an alias that has moved, or one of the standard library, such as json.RawMessage.
					if target, ok := alias.Rhs().(*types.Alias); ok && (target.Obj().Name() == name || !strings.HasPrefix(target.Obj().Pkg().Path(), module)) {
						moved[short(target)] = short(alias)
					}
				}
			}
		}
	}
	for i, line := range lines {
		own := qualifiedName.FindStringIndex(line)[1] // a declaration cannot stand in for its alias
		lines[i] = line[:own] + qualifiedName.ReplaceAllStringFunc(line[own:], func(name string) string { return cmp.Or(moved[name], name) })
	}
	Check(t, "testdata/declarations.txt", *golden, append(lines, keptSealedInterfaces(t, lines)...))
}

var qualifiedName = regexp.MustCompile(`[\w/]+\.\w+`)

// sealedInterface matches the line of an interface with unexported methods, which are listed last.
var sealedInterface = regexp.MustCompile(`(?m)^(type \S+ interface\{)(.*?); [a-z]\w*\(.*$`)

// keptSealedInterfaces returns the released lines of the sealed interfaces that still have their exported methods. No
// program can implement such an interface, so its other methods may change.
func keptSealedInterfaces(t *testing.T, now []string) (kept []string) {
	list, err := os.ReadFile("testdata/declarations.txt")
	if err != nil {
		t.Fatal(err)
	}
	for _, match := range sealedInterface.FindAllStringSubmatch(string(list), -1) {
		for _, line := range now {
			rest, found := strings.CutPrefix(line, match[1])
			methods := strings.Split(strings.TrimSuffix(rest, "}"), "; ")
			isMissing := func(method string) bool { return !slices.Contains(methods, method) }
			if found && !slices.ContainsFunc(strings.Split(match[2], "; "), isMissing) {
				kept = append(kept, match[0])
			}
		}
	}
	return kept
}

func short(t types.Type) string {
	return types.TypeString(t, func(p *types.Package) string { return strings.TrimPrefix(p.Path(), module+"/") })
}

// declared returns one line for o and one for each of its fields and methods.
func declared(o types.Object) (lines []string) {
	name := strings.TrimPrefix(o.Pkg().Path(), module+"/") + "." + o.Name()
	switch o := o.(type) {
	case *types.Const:
		return []string{"const " + name + " " + short(o.Type())}
	case *types.Var:
		return []string{"var " + name + " " + short(o.Type())}
	case *types.Func:
		return []string{"func " + name + signature(o.Signature())}
	}
	t := types.Unalias(o.Type())
	named, _ := t.(*types.Named)
	params := ""
	if named != nil && named.TypeParams().Len() > 0 {
		params = fmt.Sprintf("[%d]", named.TypeParams().Len())
	}
	switch u := t.Underlying().(type) {
	case *types.Struct:
		lines = append(lines, "type "+name+params+" struct")
		for f := range u.Fields() {
			if f.Exported() {
				lines = append(lines, "field "+name+"."+f.Name()+" "+short(f.Type()))
			}
		}
	case *types.Interface: // adding or removing a method breaks compatibility
		lines = append(lines, "type "+name+params+" "+short(u))
		return lines
	default:
		lines = append(lines, "type "+name+params+" "+short(u))
	}
	methods := types.NewMethodSet(types.NewPointer(t))
	for m := range methods.Methods() {
		if f, ok := m.Obj().(*types.Func); ok && f.Exported() {
			lines = append(lines, "method "+name+"."+f.Name()+signature(f.Signature()))
		}
	}
	return lines
}

// signature formats a function type without parameter names.
func signature(s *types.Signature) string {
	list := func(t *types.Tuple) *types.Tuple {
		var out []*types.Var
		for v := range t.Variables() {
			out = append(out, types.NewParam(token.NoPos, nil, "", v.Type()))
		}
		return types.NewTuple(out...)
	}
	plain := types.NewSignatureType(nil, nil, nil, list(s.Params()), list(s.Results()), s.Variadic())
	return strings.TrimPrefix(short(plain), "func")
}
