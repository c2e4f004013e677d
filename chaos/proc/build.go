package proc

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
)

// binaryPackage is the import path of the quorate command.
const binaryPackage = "github.com/quorate/quorate/cmd/quorate"

// Build compiles the quorate binary from this source tree into dir and returns its path. The
// working directory must be inside the module. If QUORATE_TEST_BINARY names an existing build, it
// returns that path instead, so that several test packages share one binary.
func Build(ctx context.Context, dir string) (string, error) {
	if built := os.Getenv("QUORATE_TEST_BINARY"); built != "" {
		_, err := os.Stat(built) // also makes go test discard cached results when the binary changes
		return built, err
	}
	path := filepath.Join(dir, "quorate")
	out, err := exec.CommandContext(ctx, "go", "build", "-ldflags", "-s -w", "-o", path, binaryPackage).CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("proc: build: %w\n%s", err, out)
	}
	return path, nil
}
