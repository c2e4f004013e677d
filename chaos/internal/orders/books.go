package orders

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// account records the charges and refunds of one payment at the bank. No restore changes it.
type account struct {
	name   string
	report func(rule, format string, args ...any)
	jammed atomic.Bool // its keyed run fails after the payment

	booked      atomic.Bool   // see [till.book]
	bookingSent chan struct{} // closed when booked is set

	mu      sync.Mutex // guards the fields below
	charges []*charge
	refunds []string // the keys of the undo tasks that have run
	journal []string // for the message of a violation
	flaws   []string // each is reported once
	want    balance
	inDoubt bool // a restore may have lost decisions that the bank has acted on
}

type charge struct {
	key      string // the effect's key, which is also its receipt
	refunded bool
}

// balance is the final state that an account must reach.
type balance string

const (
	anyBalance balance = ""
	paid       balance = "paid"
	unpaid     balance = "unpaid"
)

// balanceIf returns paid if a completed task relies on the payment, and unpaid otherwise.
func balanceIf(completed bool) balance {
	if completed {
		return paid
	}
	return unpaid
}

// charge books a charge. The bank ignores idempotency keys.
func (a *account) charge(key string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.noteLocked("charge %s", key)
	if a.findLocked(key) != nil || a.outstandingLocked() != nil && !a.inDoubt {
		a.reportLocked("books", "is charged twice")
	}
	a.charges = append(a.charges, &charge{key: key})
}

// expectNoRefund reports an undo that has overtaken its step. The audit would miss it after a later restore.
func (a *account) expectNoRefund() {
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(a.refunds) > 0 && !a.inDoubt {
		a.reportLocked("books", "is refunded before its charge")
	}
}

// charged reports whether an effect has happened.
func (a *account) charged(key string) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.findLocked(key) != nil
}

// wasCharged reports whether the account has had any charge.
func (a *account) wasCharged() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return len(a.charges) > 0
}

// refund books the refund of a receipt, or of the latest charge if the receipt is empty. An undo task runs at least
// once, so the bank deduplicates refunds by that task's key.
func (a *account) refund(key, receipt string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if slices.Contains(a.refunds, key) {
		return
	}
	a.refunds = append(a.refunds, key)
	a.noteLocked("refund of %q by %s", receipt, key)
	c := a.findLocked(receipt)
	if receipt == "" && len(a.charges) > 0 {
		c = a.charges[len(a.charges)-1]
	}
	if c == nil {
		return
	}
	if c.refunded && !a.inDoubt {
		a.reportLocked("books", "is refunded twice")
	}
	c.refunded = true
}

// note adds a user's action or observation to the journal.
func (a *account) note(format string, args ...any) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.noteLocked(format, args...)
}

// expect sets the balance that audit requires.
func (a *account) expect(want balance) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.want = want
}

// doubt leaves only the rule that no key is charged twice.
func (a *account) doubt() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.inDoubt = true
}

// audit checks the final balance. Call it once all tasks have finished.
func (a *account) audit() {
	a.mu.Lock()
	defer a.mu.Unlock()
	switch outstanding := a.outstandingLocked() != nil; {
	case a.inDoubt:
	case a.want == paid && !outstanding:
		a.reportLocked("books", "is not paid, although a completed task relies on it")
	case a.want == unpaid && outstanding:
		a.reportLocked("books", "is not refunded, although no caller has completed")
	}
}

// violation reports a broken rule of the account's scenario, with the journal.
func (a *account) violation(rule, flaw string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.reportLocked(rule, flaw)
}

func (a *account) findLocked(key string) *charge {
	for _, c := range a.charges {
		if c.key == key {
			return c
		}
	}
	return nil
}

func (a *account) outstandingLocked() *charge {
	for _, c := range a.charges {
		if !c.refunded {
			return c
		}
	}
	return nil
}

func (a *account) noteLocked(format string, args ...any) {
	a.journal = append(a.journal, time.Now().Format("15:04:05.000 ")+fmt.Sprintf(format, args...))
}

func (a *account) reportLocked(rule, flaw string) {
	if slices.Contains(a.flaws, flaw) {
		return
	}
	a.flaws = append(a.flaws, flaw)
	a.report(rule, "%s %s\n  %s", a.name, flaw, strings.Join(a.journal, "\n  "))
}
