package ledger

import "slices"

const kindCertificateRestore kind = 98 // since Format4

// removeResults removes withdrawn results from the entry that counted them, in place.
func removeResults(list []Evidence, capability string, r Results) {
	result := RecentResult{Millis: r.Millis, Bad: r.Kind == ResultWrongWithdrawn}
	i := authorOf(list, capability, result)
	if i < 0 {
		return
	}
	e, weight := &list[i], &list[i].Good
	if result.Bad {
		weight = &e.Bad
	}
	*weight -= min(*weight, uint64(r.N)*ResultWeight)
	for range min(r.N, MaxRecentResults) {
		if k := slices.Index(e.Recent, result); k >= 0 {
			e.Recent = slices.Delete(e.Recent, k, k+1)
		}
	}
}

// CertificateRestore undoes the revocation of a certificate. The outcome is [NotDue] if the certificate
// was revoked for another reason than Lost, or if the agent has since changed in a way that revokes it.
type CertificateRestore struct{ Agent, Lost, By string }

func (*CertificateRestore) kind() kind { return kindCertificateRestore }

// Append implements Command.
func (c *CertificateRestore) Append(dst []byte) []byte {
	return appendString(appendString(appendString(appendHead(dst, kindCertificateRestore), c.Agent), c.Lost), c.By)
}

func (c *CertificateRestore) read(r *reader) {
	*c = CertificateRestore{r.string(), r.string(), r.string()}
}

func (c *Control) certificateRestore(x *CertificateRestore) Outcome {
	next, _ := c.certificates.value(x.Agent)
	a := c.agents.get(x.Agent)
	id, _ := c.Identity(x.Agent)
	changed := next.Key != id.Key || id.Status == IdentityRevoked || a != nil && next.Can != capabilityDigest(a.Capabilities)
	if changed || next.Lost == "" || next.Lost != x.Lost || next.Tested == nil || next.Cluster != c.cluster.ID {
		return Outcome{Code: NotDue, Detail: "the certificate or its agent has changed"}
	}
	next.Lost, next.By = "", cut(x.By, maxNameBytes)
	c.issue(&next, " for version "+next.Tested.Version, recordedResults(&next))
	if a != nil {
		c.followVersion(a.ID, a.Manifest)
	}
	return Outcome{}
}
