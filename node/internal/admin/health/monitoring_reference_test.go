package health_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/goccy/go-yaml"

	"github.com/quorate/quorate/node/internal/refpage"
)

const repositoryRoot = "../../../../"

const alertsIntroduction = "# Alert rules\n\n" +
	"These are the Prometheus rules of [alerts.yaml](../alerts.yaml); [the guide](../operate/monitoring.md#prometheus-metrics-alerts-and-dashboard) shows how to install them. " +
	"The severity `page` means that work is blocked or a side effect needs attention. A `ticket` can wait until the next working day.\n"

func TestReferenceAlertRules(t *testing.T) {
	var file struct {
		Groups []struct {
			Rules []struct {
				Alert       string
				Labels      struct{ Severity string }
				Annotations struct{ Description, Response string }
			}
		}
	}
	source, err := os.ReadFile(repositoryRoot + "docs/alerts.yaml")
	if err != nil {
		t.Fatal(err)
	}
	if err := yaml.Unmarshal(source, &file); err != nil {
		t.Fatal(err)
	}
	page := alertsIntroduction + refpage.Header("Alert", "Severity", "Meaning", "Response")
	for _, group := range file.Groups {
		for _, rule := range group.Rules {
			if rule.Annotations.Description == "" || rule.Annotations.Response == "" {
				t.Errorf("%s needs the annotations description and response", rule.Alert)
			}
			page += refpage.Row(refpage.Code(rule.Alert), rule.Labels.Severity, rule.Annotations.Description, rule.Annotations.Response)
		}
	}
	refpage.Check(t, repositoryRoot+"docs/reference/alert-rules.md", page)
}

const metricsIntroduction = "# Metrics\n\n" +
	"Every node serves these [Prometheus metrics](../operate/monitoring.md#prometheus-metrics-alerts-and-dashboard), and the standard `go_*` and `process_*` metrics, at `/metrics`. " +
	"A metric's name includes its [layer](../start/layers.md); its labels are in braces. " +
	"Names that end in `_total` are counters, and the others are gauges unless marked as histograms.\n\n" +
	"- If a metric covers only the shards that a node leads, sum it over the nodes, or take the maximum of an age.\n" +
	"- `fleet` is the name of a [declared fleet](../govern/fleets.md), for up to 100 fleets. " +
	"All other fleets, and callers without one, have the value `*`. Sum these metrics over the nodes too.\n" +
	"- The `doctor` metrics also name undeclared fleets. They omit `fleet` for the whole cluster, and beyond 100 fleets.\n" +
	"- `quota` is `waiting_tasks`, `waiting_bytes`, `submit_rate`, `step_bytes` or `stored_bytes`. " +
	"[Stored bytes](../govern/quotas.md) include finished tasks.\n" +
	"- Beyond 500 label combinations, or 50 for one credential, the labels of the proxy's metrics are `*`. [Costs](../govern/costs.md) has the exact totals.\n" +
	"- Denied requests are counted on every protocol, and for each task in a batch.\n"

var metricName = regexp.MustCompile(`^quorate_(l\d|sched|build)_\w*[a-z]$`)

// TestReferenceMetrics reads the metrics from the source, because a scrape omits those that have no series yet.
func TestReferenceMetrics(t *testing.T) {
	rows := map[string]string{}
	err := filepath.WalkDir(repositoryRoot+"node", func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.Name() == "node_modules" || d.Name() == "testdata":
			return filepath.SkipDir
		case !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go"):
			return nil
		}
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		addMetricRows(rows, file)
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	page := metricsIntroduction + refpage.Header("Metric", "Meaning")
	for _, name := range slices.Sorted(maps.Keys(rows)) {
		if rows[name] == "" {
			t.Errorf("%s: declare its name, help and labels as string literals in one call", name)
		}
		page += rows[name]
	}
	refpage.Check(t, repositoryRoot+"docs/reference/metrics.md", page)
}

// addMetricRows adds a row for each call whose string literals are a metric's name, help and labels.
// A metric that is named without such a call gets an empty row.
func addMetricRows(rows map[string]string, file *ast.File) {
	for n := range ast.Preorder(file) {
		if name := stringLiteral(n); metricName.MatchString(name) && rows[name] == "" {
			rows[name] = ""
		}
		call, ok := n.(*ast.CallExpr)
		if !ok {
			continue
		}
		literals := literalArguments(call)
		if len(literals) < 2 || !metricName.MatchString(literals[0]) {
			continue
		}
		series, help, labels := literals[0], literals[1], literals[2:]
		if len(labels) > 0 {
			series += "{" + strings.Join(labels, ",") + "}"
		}
		if function, ok := call.Fun.(*ast.SelectorExpr); ok && strings.Contains(function.Sel.Name, "Histogram") {
			help = "Histogram. " + help
		}
		rows[literals[0]] = refpage.Row(refpage.Code(series), help)
	}
}

// literalArguments returns the string literals in a call's arguments, outside nested calls and functions.
func literalArguments(call *ast.CallExpr) (literals []string) {
	ast.Inspect(call, func(n ast.Node) bool {
		switch n.(type) {
		case *ast.CallExpr, *ast.FuncLit:
			return n == call
		}
		if s := stringLiteral(n); s != "" {
			literals = append(literals, s)
		}
		return true
	})
	return literals
}

// stringLiteral returns the value of n, or "" if n is not a string literal.
func stringLiteral(n ast.Node) string {
	literal, ok := n.(*ast.BasicLit)
	if !ok || literal.Kind != token.STRING {
		return ""
	}
	s, _ := strconv.Unquote(literal.Value) // the parser has checked it
	return s
}
