package tidy

import (
	"fmt"
	"go/ast"
	"testing"
)

// services lists the node's service packages in dependency order. A service must not import a later
// one, an API package or package node.
var services = []string{
	"cluster/address", "cluster/clock", "problem", "spec", "ops", "work/lease", "cluster/route", "cluster/transfer",
	"auth/keyring", "cluster/resource", "cluster/fleet", "cluster/meter", "work/quota", "work/limit", "egress/credential", "registry/identity", "registry/trust",
	"collab/pitfall", "collab/message", "collab/election",
	"audit", "egress/telemetry",
	"policy/rules", "policy/quality", "policy/reporting", "registry/blueprint",
	"work/tasks", "work/steps", "work/streams", "work/taskfile", "egress/webhook", "egress/remote", "work/agents", "work/handoff", "work/schedule",
	"registry", "registry/certification", "egress/budget", "egress/proxy", "collab/reserve",
	"cluster/members", "cluster/health", "cluster/backups", "cluster/prune", "auth/authn", "cluster/apply", "ops/catalog",
}

// apiPackages lists the API packages, which expose the services.
var apiPackages = []string{"server/web", "server/streaming", "server/mcp", "server/a2a", "server/console", "server/wwa"}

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
			if to, is := ours(spec); is && to != "node/internal/server/streaming" {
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
