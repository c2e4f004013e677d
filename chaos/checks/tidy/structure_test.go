package tidy

import (
	"fmt"
	"go/ast"
	"go/types"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const routePackage = "node/internal/cluster/route"

func TestStructureDoesNotGrow(t *testing.T) {
	allowed := readRatchet(t, filepath.Join("testdata", "structure.txt"))
	report(t, compareStructure(structure(load(t, root)), allowed))
}

// structure counts the product's types that embed route.Router, by their keys in testdata/structure.txt.
func structure(tr *tree) map[string]int {
	found := map[string]int{}
	embedders := routerEmbedders(tr)
	for _, f := range tr.files {
		if f.generated() || f.test() || folderOf(f.dir()) == "nodetest" {
			continue
		}
		for n := range ast.Preorder(f.ast) {
			if spec, ok := n.(*ast.TypeSpec); ok && embedders[f.dir()+"."+spec.Name.Name] {
				found["embeds-router:"+f.dir()+"."+spec.Name.Name]++
			}
		}
	}
	return found
}

// routerEmbedders returns the struct types that embed route.Router, as PACKAGE.TYPE.
func routerEmbedders(tr *tree) map[string]bool {
	embedders := map[string]bool{}
	for _, f := range tr.files {
		router := routerName(f)
		isRouter := func(field *ast.Field) bool {
			return len(field.Names) == 0 && strings.TrimPrefix(types.ExprString(field.Type), "*") == router
		}
		for n := range ast.Preorder(f.ast) {
			spec, ok := n.(*ast.TypeSpec)
			if !ok {
				continue
			}
			if s, ok := spec.Type.(*ast.StructType); ok && slices.ContainsFunc(s.Fields.List, isRouter) {
				embedders[f.dir()+"."+spec.Name.Name] = true
			}
		}
	}
	return embedders
}

// routerName returns the name by which a file refers to route.Router.
func routerName(f *file) string {
	if f.dir() == routePackage {
		return "Router"
	}
	for _, spec := range f.ast.Imports {
		if path, _ := ours(spec); path == routePackage && spec.Name != nil {
			return spec.Name.Name + ".Router"
		}
	}
	return "route.Router"
}

// compareStructure finds counts that have grown, and limits that must be lowered so that the count cannot grow back.
func compareStructure(counted, allowed map[string]int) (found []finding) {
	for _, key := range slices.Sorted(maps.Keys(counted)) {
		if counted[key] <= allowed[key] {
			continue
		}
		text := fmt.Sprintf("%s %d exceeds the limit of %d: keep the router in a named field", key, counted[key], allowed[key])
		found = append(found, finding{text: text})
	}
	for _, key := range slices.Sorted(maps.Keys(allowed)) {
		if count := counted[key]; count < allowed[key] {
			found = append(found, finding{text: fmt.Sprintf("%s has shrunk to %d: lower or delete its entry in testdata/structure.txt", key, count)})
		}
	}
	return found
}

func TestStructureFindsWhatIsPlanted(t *testing.T) {
	counted := structure(load(t, filepath.Join("testdata", "structure")))
	found := compareStructure(counted, map[string]int{"embeds-router:node.deleted": 1})
	want := []string{
		"embeds-router:node/internal/work/agents.Agents 1 exceeds the limit of 0",
		"embeds-router:node.deleted has shrunk to 0",
	}
	if !slices.EqualFunc(found, want, func(f finding, prefix string) bool { return strings.HasPrefix(f.text, prefix) }) {
		t.Errorf("got %v, want %q", found, want)
	}
}
