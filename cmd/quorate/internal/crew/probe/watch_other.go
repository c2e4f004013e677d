//go:build !linux

package probe

// watch calls during. This system does not report which files are opened.
func watch(_ string, _ []string, during func()) map[string]bool {
	during()
	return nil
}
