package tidy

import (
	"fmt"
	"go/ast"
	"slices"
	"strings"
	"testing"
)

// folders lists the folders of node/internal in layers, from the bottom up. A folder may import only
// itself and lower layers, and none may import package node.
var folders = [][]string{
	{"advice", "cache", "contain", "files", "hostmemory", "inproc", "linkwire", "outage", "pattern", "refpage", "slim", "stream", "taskkey", "testhook", "yamlfile"},
	{"merkle"},
	{"problem"},
	{"fastjson"},
	{"a2awire", "ops", "spec"},
	{"cluster"},
	{"audit", "auth", "collab"},
	{"policy"},
	{"work"},
	{"admin", "egress", "registry"},
	{"server"},
}

// maxCoreMethods is the maximum number of methods on node's core type. Logic belongs in the service
// packages.
const maxCoreMethods = 8

func TestFoldersAreLayers(t *testing.T) { report(t, folderOrder(load(t, root))) }

func TestCoreStaysSmall(t *testing.T) {
	methods := 0
	for _, f := range load(t, root).files {
		if f.dir() == "node" && !f.test() {
			methods += coreMethods(f)
		}
	}
	if methods > maxCoreMethods {
		t.Errorf("node: core has %d methods, the limit is %d; move logic to a service package", methods, maxCoreMethods)
	}
}

// folderOf returns the folder of node/internal that contains a package, or "" for other packages.
func folderOf(dir string) string {
	rest, ok := strings.CutPrefix(dir, "node/internal/")
	if !ok {
		return ""
	}
	folder, _, _ := strings.Cut(rest, "/")
	return folder
}

// layerOf returns a folder's index in folders, or -1.
func layerOf(folder string) int {
	return slices.IndexFunc(folders, func(layer []string) bool { return slices.Contains(layer, folder) })
}

// folderOrder finds imports that go upwards or sideways, and folders without a layer.
func folderOrder(tr *tree) (found []finding) {
	for _, f := range tr.files {
		own := folderOf(f.dir())
		if own == "" || own == "nodetest" || f.test() { // nodetest runs whole nodes for tests
			continue
		}
		if layerOf(own) < 0 {
			found = append(found, finding{text: fmt.Sprintf("%s: folder %s has no layer; add it to folders", f.name, own)})
			continue
		}
		for _, spec := range f.ast.Imports {
			to, ok := ours(spec)
			other := folderOf(to)
			if !ok || other == own {
				continue
			}
			if to == "node" || other == "nodetest" || layerOf(other) >= layerOf(own) {
				found = append(found, finding{text: fmt.Sprintf("%s:%d: %s may not import %s, which is not in a lower layer", f.name, f.line(spec.Pos()), f.dir(), to)})
			}
		}
	}
	return found
}

func coreMethods(f *file) (n int) {
	for _, d := range f.ast.Decls {
		if fn, ok := d.(*ast.FuncDecl); ok && fn.Recv != nil {
			if star, ok := fn.Recv.List[0].Type.(*ast.StarExpr); ok {
				if id, ok := star.X.(*ast.Ident); ok && id.Name == "core" {
					n++
				}
			}
		}
	}
	return n
}
