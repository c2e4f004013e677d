package tidy

import (
	"slices"
	"testing"
)

// slimOmits lists the packages that a program built with the tag quorate_slim must not link. An entry
// includes its subpackages.
var slimOmits = []string{
	"cel.dev", "github.com/antlr4-go", "github.com/santhosh-tekuri", "github.com/google/jsonschema-go", "github.com/modelcontextprotocol",
	"github.com/coreos/go-oidc", "github.com/go-jose", "golang.org/x/oauth2", "go.yaml.in", "github.com/andybalholm/brotli", "github.com/alecthomas/kong",
	"github.com/quorate/quorate/node/internal/server/console", "github.com/quorate/quorate/node/internal/server/mcp",
	"github.com/quorate/quorate/node/internal/server/wwa",
}

func TestSlimBuildOmitsOptionalPackages(t *testing.T) {
	if testing.Short() {
		t.Skip("checks the whole source; run make tidy")
	}
	list := listPackages(t, nil, "-tags=quorate_slim", "./node", "./node/client")
	if len(list) == 0 {
		t.Fatal("go list found no packages")
	}
	for _, p := range list {
		if slices.ContainsFunc(slimOmits, func(top string) bool { return within(p.ImportPath, top) }) {
			t.Errorf("the slim build imports %s; import it only from files that are built with !quorate_slim", p.ImportPath)
		}
	}
}
