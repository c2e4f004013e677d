//go:build unix

package connect

import (
	"fmt"
	"io/fs"
	"os"
	"syscall"
)

// checkOwner returns an error if the file belongs to another user.
func checkOwner(path string, st fs.FileInfo) error {
	if s, ok := st.Sys().(*syscall.Stat_t); ok && int(s.Uid) != os.Geteuid() {
		return fmt.Errorf("%s belongs to another user", path)
	}
	return nil
}

func hasHardLinks(st fs.FileInfo) bool {
	s, ok := st.Sys().(*syscall.Stat_t)
	return ok && s.Nlink > 1
}
