package planted

import (
	"os"
	"path/filepath"
	"testing"
)

// countRun returns the number of a test's runs in all processes.
func countRun(t *testing.T) int {
	name := filepath.Join(os.Getenv("PLANTED_COUNTERS"), t.Name())
	runs, _ := os.ReadFile(name)
	if err := os.WriteFile(name, append(runs, '.'), 0o600); err != nil {
		t.Fatal(err)
	}
	return len(runs) + 1
}

func TestPasses(t *testing.T) { countRun(t) }

func TestSkips(t *testing.T) { t.Skip("planted") }

func TestFlaky(t *testing.T) {
	if countRun(t)%10 == 0 {
		t.Error("planted failure with the seed", os.Getenv("QUORATE_TEST_SEED"))
	}
}

func TestPanics(t *testing.T) {
	if countRun(t) == 7 {
		panic("planted")
	}
}
