//go:build e2e

package applications

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
)

// movedPythonModules gives the current name of each private module that released tests use. Up to 0.4.0, the SDK had
// no subpackages. Aliases in sys.modules would not do, because _memory and _worker are now the names of subpackages.
var movedPythonModules = map[string]string{
	"_attempt":       "_tasks.attempt",
	"_backoffs":      "_steps.backoffs",
	"_batches":       "_transport.batches",
	"_checkpoints":   "_steps.checkpoints",
	"_cluster":       "_transport.cluster",
	"_code":          "_introspection.code_digest",
	"_codec":         "_core.codec",
	"_completions":   "_worker.completions",
	"_config":        "_core.config",
	"_dial":          "_transport.dial",
	"_direct":        "_tasks.direct",
	"_events":        "_tasks.events",
	"_forward_proxy": "_transport.forward_proxy",
	"_history":       "_steps.history",
	"_identity":      "_steps.identity",
	"_keyed":         "_tasks.keyed",
	"_link":          "_transport.link",
	"_locks":         "_steps.locks",
	"_long_poll":     "_tasks.long_poll",
	"_memory":        "_memory.cluster",
	"_operations":    "_steps.operations",
	"_order":         "_steps.order",
	"_outages":       "_transport.outages",
	"_pool":          "_transport.pool",
	"_query":         "_tasks.query",
	"_renewals":      "_worker.renewals",
	"_store":         "_steps.store",
	"_tls":           "_transport.tls",
	"_worker":        "_worker.worker",
}

var (
	privatePythonModule = regexp.MustCompile(`\bquorate\._\w+`)
	pythonPackageImport = regexp.MustCompile(`(?m)^from quorate import .*\b_.*$`)
)

// renamePrivatePythonModules updates the imports and patch targets of the tests in a release's copy of the Python SDK.
func renamePrivatePythonModules(t *testing.T, sdk string) {
	if _, err := os.Stat(sdk + "/quorate/_core"); err == nil {
		return // this release has the subpackages
	}
	for _, file := range filesOf(t, sdk+"/tests/*.py") {
		source, err := os.ReadFile(file)
		must(t, err)
		renamed := privatePythonModule.ReplaceAllStringFunc(string(source), renamePythonModule)
		renamed = pythonPackageImport.ReplaceAllStringFunc(renamed, renamePythonImports)
		must(t, os.WriteFile(file, []byte(renamed), 0o600))
	}
}

func renamePythonModule(module string) string {
	if current, moved := movedPythonModules[strings.TrimPrefix(module, "quorate.")]; moved {
		return "quorate." + current
	}
	return module
}

// renamePythonImports rewrites "from quorate import NAMES". The result is one line, so that line numbers stay valid.
func renamePythonImports(line string) string {
	var statements []string
	for _, name := range strings.Split(strings.TrimPrefix(line, "from quorate import "), ", ") {
		statement := "from quorate import " + name
		if current, moved := movedPythonModules[name]; moved {
			statement = fmt.Sprintf("import quorate.%s as %s", current, name)
		}
		statements = append(statements, statement)
	}
	return strings.Join(statements, "; ")
}
