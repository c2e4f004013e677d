package control

import (
	"slices"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// withdrawn returns the result that r removes.
func (r Results) withdrawn() RecentResult {
	switch r.Kind {
	case ResultWrongWithdrawn:
		return recentResult(r.Millis, ResultRejected)
	case ResultRetried:
		return recentResult(r.Millis, ResultBad)
	}
	return RecentResult{Millis: r.Millis}
}

// removeResults removes withdrawn results from the entry that counted them, in place.
func removeResults(list []Evidence, capability, version string, r Results) {
	i := AuthorOf(list, capability, version, r.withdrawn())
	if i < 0 { // shards report in any order, so an entry can have results from before its FirstMillis
		i = findEvidence(list, capability, version)
	}
	if i >= 0 {
		list[i].remove(r)
	}
}

func (e *Evidence) remove(r Results) {
	result, weight := r.withdrawn(), &e.Good
	if result.Kind == ResultRejected {
		e.Wrong -= min(e.Wrong, uint64(r.N)*ResultWeight)
	}
	if result.Bad {
		weight = &e.Bad
	}
	*weight -= min(*weight, uint64(r.N)*ResultWeight)
	same := func(x RecentResult) bool {
		return x.Millis == r.Millis && (x.Kind == ResultGood) == (result.Kind == ResultGood)
	}
	for range min(r.N, MaxRecentResults) {
		if k := slices.IndexFunc(e.Recent, same); k >= 0 {
			e.Recent = slices.Delete(e.Recent, k, k+1)
		}
	}
}

// CertificateRestore undoes the revocation of a certificate. The outcome is [shard.NotDue] if the certificate
// was revoked for another reason than Lost, or if the agent has since changed in a way that revokes it.
type CertificateRestore struct{ Agent, Lost, By string }

func (c *Control) certificateRestore(x *CertificateRestore) shard.Outcome {
	next, _ := c.Certificate(x.Agent)
	a := c.agents.get(x.Agent)
	id, _ := c.Identity(next.Agent)
	changed := next.Key != id.Key || id.Status == IdentityRevoked || a != nil && next.Can != capabilityDigest(a.Capabilities)
	if changed || next.Lost == "" || next.Lost != x.Lost || next.Tested == nil || next.Cluster != c.cluster.ID {
		return shard.Outcome{Code: shard.NotDue, Detail: "the certificate or its agent has changed"}
	}
	next.Lost, next.By = "", wire.Cut(x.By, wire.MaxNameBytes)
	c.issue(&next, &next.Tested.Version, recordedResults(&next))
	if a != nil {
		c.followVersion(a.ID, a.Manifest)
	}
	return shard.Outcome{}
}
