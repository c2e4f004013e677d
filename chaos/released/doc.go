// Package released guards the compatibility of released interfaces: exported declarations, commands,
// flags, help topics, and routes with their parameters and fields. Each item is a line in a list under
// testdata, and [Check] reports the lines that have disappeared. Lists only grow. To add new items
// at a release, run:
//
//	go test -tags integration ./chaos/released ./cmd/quorate ./cmd/quorate/internal/manual -run Released -golden
//
// The fields of messages between nodes are listed separately, in node/testdata/released.
package released
