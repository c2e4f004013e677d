package connect

import (
	"fmt"
	"io/fs"
)

// checkOwner always fails, so that connect prints its changes instead of applying them.
func checkOwner(path string, _ fs.FileInfo) error {
	return fmt.Errorf("cannot check the owner of %s on Windows", path)
}

func hasHardLinks(fs.FileInfo) bool { return false }
