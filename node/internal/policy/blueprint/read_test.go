package blueprint

import (
	"strings"
	"testing"
)

const minimal = "---\nname: n\nmodel: m\nos: &os [linux]\ngpu: *os\n"

func TestFrontMatterAsEditorsSaveIt(t *testing.T) {
	plain := minimal + "---\n"
	for _, text := range []string{minimal + "---", "\n" + plain, strings.ReplaceAll(plain, "\n", "\r"), strings.ReplaceAll(plain, "\n", " \r\n"), "\xff\xfe" + strings.Join(strings.Split(plain, ""), "\x00") + "\x00"} {
		if b, err := read(text); err != nil || b.Name != "n" || len(b.GPU) != 1 {
			t.Errorf("%q: %+v, %v", text, b, err)
		}
	}
	if _, err := read(minimal + "a: &a [*a, *a]\n---\n"); err == nil || !strings.Contains(err.Error(), "line 6: aliases") {
		t.Error(err)
	}
}

func TestSpeedAsText(t *testing.T) {
	for claim, want := range map[string]float64{"40": 40, "~12.5 on a laptop": 12.5, "25-35": 25, "1,200": 0, "fast": 0} {
		b, err := read(minimal + `tokens_per_sec: "` + claim + "\"\n---\n")
		if err != nil || b.TokensPerSec != want || b.TokensPerSecText != claim {
			t.Errorf("%s: %+v, %v", claim, b, err)
		}
	}
}

func TestClaimsOfVerificationAreDiscarded(t *testing.T) {
	b, err := read(minimal + "verified: yes\nverified_date: 2026\nruns: [{passed: true}]\nmeasured: often\n---\n")
	if err != nil || b.Verified || b.VerifiedDate != "" || b.Runs != nil || b.Measured != nil {
		t.Errorf("%+v, %v", b, err)
	}
}

func TestInvalidChecks(t *testing.T) {
	for checks, want := range map[string]string{
		`[{name: a}]`:                                        "run and a name",
		`[{name: a, run: x, expects: y}]`:                    "expects",
		`[{name: a, run: x}, {name: a, run: y}]`:             "is in use",
		`[{name: a, run: "rm x\recho"}]`:                     "control characters",
		`[{name: a, run: "x\u202e"}]`:                        "control characters",
		`[{name: a, run: x, metric: watts}]`:                 "unknown metric",
		`[{name: a, run: x, timeout_seconds: 3601}]`:         "between 0 and 3600",
		"[" + strings.Repeat("{name: a, run: x},", 17) + "]": "the limit is 16",
	} {
		if _, err := read(minimal + "checks: " + checks + "\n---\n"); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %s", checks, err, want)
		}
	}
}

func TestMisspeltChecks(t *testing.T) {
	for _, key := range []string{"check", "Check", "cheks", "chekcs", "checkss"} {
		if _, err := read(minimal + key + ": [{name: a, run: x}]\n---\n"); err == nil || !strings.Contains(err.Error(), "rename it to checks") {
			t.Errorf("%s: %v", key, err)
		}
	}
	if _, err := read(minimal + "checked: true\nspecs: [a]\nsteps: [{name: a, run: x}]\n---\n"); err != nil {
		t.Errorf("other unknown fields: %v", err)
	}
}
