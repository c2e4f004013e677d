package files

import (
	"errors"
	"fmt"
	"io"
)

// lockOnDisk always fails, and with it every use of a data directory. A node's durability relies on
// syncing directories, and the secrecy of its keys on Unix file modes.
func lockOnDisk(string) (io.Closer, error) {
	return nil, fmt.Errorf("%w: a node cannot store its data on Windows; run the node on Linux or macOS, and connect to it with --api", errors.ErrUnsupported)
}
