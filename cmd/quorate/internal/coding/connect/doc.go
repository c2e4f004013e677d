// Package connect configures coding agents to use a cluster, and restores their settings. It also
// installs the git pre-commit hook and the user services that run a personal cluster and the local
// proxy.
//
// A settings file is backed up and the change is recorded before the file is modified, so Disconnect
// can restore every byte even after a crash. Symlinks and other users' files are never modified.
package connect
