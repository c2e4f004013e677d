// Package install tests the versions of the binary and the packages, and their installation with go, pip
// and npm. It has only tests. They install a copy of the working tree, including uncommitted changes.
package install
