package ledger

import "slices"

// A result that was scored by mistake says nothing about its agent. Deleting only the verdict would leave a
// completion, which counts as good, so a withdrawal removes the result from the evidence altogether. The
// task keeps a marker in place of its verdict, so that the result is neither removed twice nor judged again.

// Since Format4.
const (
	kindWithdrawVerdict    kind = 97
	kindCertificateRestore kind = 98
)

// withdrawnVerdict is the marker. Nodes accept no eval set with this name.
var withdrawnVerdict = ResultVerdict{EvalSet: "\x00withdrawn"}

// Withdrawn reports whether v stands for a verdict that was withdrawn.
func (v *ResultVerdict) Withdrawn() bool { return *v == withdrawnVerdict }

// WithdrawVerdict withdraws the verdict on a task. It is a replay if the task has none.
type WithdrawVerdict struct {
	ID         TaskID
	By, Reason string
}

func (*WithdrawVerdict) kind() kind { return kindWithdrawVerdict }

// Append implements Command.
func (c *WithdrawVerdict) Append(dst []byte) []byte {
	return appendString(appendString(append(appendHead(dst, kindWithdrawVerdict), c.ID[:]...), c.By), c.Reason)
}

func (c *WithdrawVerdict) read(r *reader) {
	r.fixed(c.ID[:])
	c.By, c.Reason = r.string(), r.text()
}

func (t *Tasks) withdrawVerdict(c *WithdrawVerdict) Outcome {
	i, e := t.find(c.ID)
	switch {
	case len(c.By) > maxNameBytes || len(c.Reason) > maxErrorBytes:
		return Outcome{Code: Invalid, ID: c.ID, Detail: "the reason or the caller name is too long"}
	case e == nil:
		return Outcome{Code: NotFound, ID: c.ID}
	case e.verdict == nil || e.verdict.Withdrawn():
		return e.outcome(OK, true)
	case e.verdict.Correct:
		return t.storeVerdict(i, e, &JudgeResult{c.ID, withdrawnVerdict, c.By, c.Reason}, "withdrawn, was correct", SaidCorrectWithdrawn)
	}
	return t.storeVerdict(i, e, &JudgeResult{c.ID, withdrawnVerdict, c.By, c.Reason}, "withdrawn, was wrong", SaidWrongWithdrawn)
}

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
