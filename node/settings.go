package node

import (
	"github.com/quorate/quorate/node/internal/audit"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/egress/telemetry"
	"github.com/quorate/quorate/node/internal/spec"
)

// spans returns the settings for exporting spans, or nil if the node exports none.
func (c *Config) spans() (*telemetry.Config, error) {
	return telemetry.Configure(c.OTLPEndpoint, c.OTLPHeaders, c.OTLPEnv)
}

func (c *Config) settings() *route.Settings {
	var secret []byte
	if c.ring != nil {
		secret = c.ring.Now().Seal
	}
	var sampler *spec.Sampler
	if spans, _ := c.spans(); spans != nil { // validated
		sampler = &spans.Sampler
	}
	return &route.Settings{Secret: secret, Sampler: sampler, FS: c.FS, DataDir: c.DataDir, ArchiveDir: c.ArchiveDir, Logger: c.Logger, Now: c.Now, Clock: c.clock, Version: Version(),
		Timing: c.timing(), AgentInterval: c.AgentInterval, RepairAfter: c.RepairAfter, TaskRetention: c.TaskRetention, EffectKeyRetention: c.EffectKeyRetention, SampleLeases: c.SampleLeases,
		MemoryBudgetBytes: c.MemoryBudgetBytes, HasPolicy: c.Policy != nil, Unhashed: c.AuditLevel == audit.AuditLog,
		PruneDisk:  c.DiskPolicy == DiskPrune,
		HealthyFor: c.healthyFor, PingAfter: c.pingAfter, Reads: c.reads, Archives: c.archives, Dial: c.hooks.Dial}
}
