package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorate/quorate/node"
)

func TestSchemasAndCasesInEveryEncoding(t *testing.T) {
	const cases = "[\r\n{\"action\":\"a\",\"target\":\"b\",\"expect\":7}]"
	path := filepath.Join(t.TempDir(), "file.json")
	for _, saved := range []string{cases, "\ufeff" + cases, "\xff\xfe" + strings.Join(strings.Split(cases, ""), "\x00") + "\x00"} {
		if err := os.WriteFile(path, []byte(saved), 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := new(evalSetFlags).read(path, console{}); err != nil || len(got.Cases) != 1 || string(got.Cases[0].Expect) != "7" {
			t.Errorf("cases %q: %v, %v", saved, got, err)
		}
		if g, err := (gateFlags{Schema: path}).gate(); err != nil || string(g.Schema) != cases {
			t.Errorf("schema %q: %s, %v", saved, g.Schema, err)
		}
	}
}

func TestPacksAndConfigurationShareTheYAMLLimits(t *testing.T) {
	const endless = "a: &a [*a]\n"
	_, packErr := node.NewComplianceReplay([]byte(endless))
	_, configErr := configValues(strings.NewReader(endless))
	for _, err := range []error{packErr, configErr} {
		if err == nil || !strings.Contains(err.Error(), "line 1: aliases") {
			t.Error(err)
		}
	}
}

func TestComplianceManifestTakesCapitalBooleans(t *testing.T) {
	const manifest = "manifest_id: m\nversion: 1\naudit_level: log\nhuman_in_the_loop:\n  enabled: TRUE\n  triggers: [{action: deploy, required_approvers: 1}]\n"
	if _, err := node.NewComplianceReplay([]byte(manifest)); err != nil {
		t.Error(err)
	}
}
