package task

import (
	"cmp"
	"fmt"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// A task's customer is at the end of its provenance, so a task without one needs no memory for it. The node that
// admits a task decides its customer. The ledger keeps customers from receiving each other's results through a shared
// key. Invariants, since format 9:
//
//   - A task's customer never changes. Its tombstone keeps it, and its hooks inherit it.
//   - It is not part of the request's hash, so a key from before the application named customers still deduplicates.
//   - A request never finds a task or a keyed workflow of another customer by its key. Without a customer, it finds any.
//   - A keyed workflow has a customer only while it has a state, an open run or unread messages. Its new runs get it.

// RecallForCustomer is a [Recall] for a request that has a customer. Since format 9.
type RecallForCustomer struct {
	Recall
	Customer string
}

// SagaForCustomer is a [Saga] whose cause has a customer. Since format 9.
type SagaForCustomer struct {
	Saga
	Customer string
}

// customerIn returns the Customer of an encoded provenance, without allocating.
func customerIn(provenance []byte) []byte {
	if len(provenance) <= len(shard.TaskID{}) || len(provenance) == 1+int(provenance[0]) { // at most a token
		return nil
	}
	r := wire.NewReader(provenance)
	if !skipToClasses(&r) {
		return nil
	}
	skipStrings(&r)
	if len(r.Rest()) <= len(shard.TaskID{}) {
		return nil
	}
	r.At += len(shard.TaskID{}) // CreatedIn
	r.View()                    // ResultClass
	if len(r.Rest()) > 0 {
		r.View() // Original
	}
	if len(r.Rest()) > 0 {
		r.Int() // ReachedMillis
	}
	if len(r.Rest()) > 0 { // CopyOf
		r.View()
		r.View()
	}
	if len(r.Rest()) == 0 {
		return nil
	}
	return r.View()
}

// Customer returns the task's customer, or "".
func (s *Spec) Customer() string { return string(customerIn(s.Provenance)) }

func (v *specView) customer() []byte { return customerIn(v.provenance) }

func (e *entry) customer() string {
	var v specView
	r := wire.NewReader(e.spec)
	v.readScheduling(&r)
	return string(v.customer())
}

// provenanceOfCustomer returns an encoded provenance that has only a customer, or nil if that is empty.
func provenanceOfCustomer(customer string) []byte {
	if customer == "" {
		return nil
	}
	return (&shard.Provenance{Customer: customer}).Encode()
}

func (t *Tasks) validateCustomer(id shard.TaskID, customerBytes int) shard.Outcome {
	switch {
	case customerBytes > 0 && t.journal.Rules < shard.Format9:
		return shard.Outcome{Code: shard.UpgradeNotFinished, ID: id,
			Detail: fmt.Sprintf("shard %d uses ledger format %d, but a customer requires format %d", t.shard, t.journal.Rules, shard.Format9)}
	case customerBytes > shard.MaxCustomerBytes:
		return shard.Outcome{Code: shard.Invalid, ID: id, Detail: "the customer's name is too long"}
	}
	return shard.Outcome{}
}

func customersDiffer(a, b string) bool { return a != "" && b != "" && a != b }

// isForeignTo reports whether a request of a customer, which may be empty, must not find e by its key.
func (e *entry) isForeignTo(customer []byte) bool {
	return len(customer) > 0 && customersDiffer(e.customer(), string(customer))
}

// These outcomes name neither the task nor its customer, because an application may show the error to the other customer.
var (
	foreignTask = shard.Outcome{Code: shard.CustomerDiffers, Detail: "the idempotency key belongs to a task of another customer"}
	foreignKey  = shard.Outcome{Code: shard.CustomerDiffers, Detail: "the key of the keyed workflow belongs to another customer"}
)

// currentCustomer returns the key's customer. The stored one lapses when the key is idle and has no state.
func (k *keyHead) currentCustomer(nowMillis int64) string {
	if k.busy() || k.stateBytes > 0 && !k.expired(nowMillis) {
		return k.customer
	}
	return ""
}

// refusesMessage reports whether a customer's message must not reach a key. A message that repeats an earlier one would
// get the reply of that message's run, which may be from before the key changed its customer.
func (t *Tasks) refusesMessage(k *keyHead, earlier *keyReceipt, customer string) bool {
	if customer == "" {
		return false
	}
	ofRun := ""
	if earlier != nil && !earlier.owner.IsZero() {
		_, run := t.find(earlier.owner)
		if run == nil {
			run = t.findTombstone(earlier.owner)
		}
		if run != nil {
			ofRun = run.customer()
		}
	}
	return customersDiffer(cmp.Or(ofRun, k.currentCustomer(t.now)), customer)
}

// giveCustomer makes s the spec of a new run of the key.
func (k *keyHead) giveCustomer(s *Spec) {
	if k.customer == "" || s.Customer() != "" {
		return
	}
	p := shard.DecodeProvenance(s.Provenance)
	p.Customer = k.customer
	s.Provenance = p.Encode()
}
