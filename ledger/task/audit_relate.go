package task

import (
	"crypto/sha256"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// relate copies the task's session, parent and transaction fields into r. It decodes the spec only
// if the task has a session or a parent.
func (t *Tasks) relate(e *entry, r *shard.Record) {
	if x := e.x; x != nil {
		r.VerifyTask, r.RollbackTask = x.Verify, x.Rollback
		r.Classification, r.Regulations, r.Pack = x.Terms.Classification, x.Terms.Regulations, x.Terms.Pack
	}
	creates := r.From == 0 && (r.Verb == shard.VerbSubmit || r.Verb == shard.VerbDeclare)
	if e.flags&flagRelated == 0 && !creates {
		return
	}
	var v specView
	in := wire.NewReader(e.spec)
	v.read(&in)
	r.Session, r.Parent = t.names.Intern(v.session), v.parent
	if token, _ := splitProvenance(v.provenance); creates {
		r.Token, r.Origin = t.names.Intern(token), t.originOf(e, &v)
		if v.inherits() {
			r.Provenance = string(v.provenance)
		}
	}
}

// related returns flagRelated if the spec has a session, a parent, an ancestor or a customer.
func (v *specView) related() entryFlags {
	_, ancestors := splitProvenance(v.provenance)
	descends := !v.parent.IsZero() || len(ancestors) > 0
	if descends || len(v.session) > 0 || len(v.customer()) > 0 {
		return flagRelated
	}
	return 0
}

// errorDetail returns the record detail for a failed attempt's error. The agent's text may contain
// sensitive data, so a version 2 record holds only its digest. The text is stored with the task,
// where it can be erased.
func (t *Tasks) errorDetail(text string) string {
	switch {
	case t.journal.RecordVersion == wire.RecordVersion1:
		return wire.Cut(text, wire.MaxDetailBytes)
	case text == "":
		return ""
	}
	return wire.ErrorDigestDetail(sha256.Sum256([]byte(text)))
}
