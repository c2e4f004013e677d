//go:build !unix

package hostcheck

import "os/exec"

// runInGroup runs a command. This platform has no process groups.
func runInGroup(cmd *exec.Cmd) error { return cmd.Run() }
