package realtime

import "github.com/quorate/quorate/node"

// Single configures a one-node cluster.
func Single(cfg *node.Config) { cfg.BootstrapExpect = 1 }
