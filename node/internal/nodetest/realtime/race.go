//go:build race

package realtime

import "time"

// The race detector slows nodes down enough to cause spurious elections at the default tick.
func init() { clusterTick = 300 * time.Millisecond }
