package tidy

import (
	"fmt"
	"go/ast"
	"testing"
)

// services lists the node's service packages in dependency order. A service must not import a later
// one, an API package or package node.
var services = []string{
	"address", "clock", "problem", "spec", "lease", "route",
	"keyring",
	"credential",
	"identity",
	"pitfall",
	"message",
	"lead",
	"audit",
	"telemetry",
	"rules",
	"quality",
	"blueprint",
	"tasks",
	"outlet",
	"agents",
	"handoff",
	"registry",
	"certificate",
	"proxy",
	"reserve",
	"members",
	"health",
	"ops",
	"access",
}

// apiPackages lists the API packages, which expose the services.
var apiPackages = []string{"web", "stream", "mcp", "a2a", "console", "wwa"}

// maxCoreMethods is the maximum number of methods on node's core type. Logic belongs in the service
// packages.
const maxCoreMethods = 8

func TestRoomsAreInOrder(t *testing.T) { report(t, serviceOrder(load(t, root))) }

func serviceOrder(tr *tree) (found []finding) {
	place := map[string]int{"node": len(services) + 1}
	for i, r := range services {
		place["node/internal/"+r] = i
	}
	for _, r := range apiPackages {
		place["node/internal/"+r] = len(services)
	}
	methods := 0
	for _, f := range tr.files {
		if f.test() {
			continue
		}
		if f.dir() == "node" {
			methods += coreMethods(f)
			continue
		}
		own, ok := place[f.dir()]
		if !ok || own == len(services) {
			continue
		}
		for _, spec := range f.ast.Imports {
			// Services may import package stream, which defines the interfaces for agent sessions.
			if to, is := ours(spec); is && to != "node/internal/stream" {
				if at, room := place[to]; room && at > own {
					found = append(found, finding{text: fmt.Sprintf("%s:%d: %s may not import the higher-level package %s", f.name, f.line(spec.Pos()), f.dir(), to)})
				}
			}
		}
	}
	if methods > maxCoreMethods {
		found = append(found, finding{text: fmt.Sprintf("node: core has %d methods, the limit is %d; move logic to a service package", methods, maxCoreMethods)})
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
