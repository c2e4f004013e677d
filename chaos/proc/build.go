package proc

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
)

// binaryPackage is the import path of the quorate command.
const binaryPackage = "github.com/quorate/quorate/cmd/quorate"

// Build compiles the quorate binary from this source tree into dir and returns its path. The
// working directory must be inside the module.
func Build(ctx context.Context, dir string) (string, error) {
	path := filepath.Join(dir, "quorate")
	out, err := exec.CommandContext(ctx, "go", "build", "-ldflags", "-s -w", "-o", path, binaryPackage).CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("proc: build: %w\n%s", err, out)
	}
	return path, nil
}
