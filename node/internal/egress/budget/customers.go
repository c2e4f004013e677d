package budget

import (
	"errors"
	"fmt"
	"slices"

	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/internal/problem"
)

// A node may hold shares for many thousands of customers, too many to examine ten times a second like the others.
// A customer's share is examined only:
//
//   - when a call uses it, unless its view is recent;
//   - at each wake-up while it is hot, which includes the time in which another node waits for its account;
//   - in the periodic batch after a call, if it counts calls, which no record of a call reports;
//   - once in every rotation, which returns and forgets an idle share, and renews its concurrency slots.
//
// A call is therefore decided on a view that is as recent as that of any other share.

// rotationSlots is the number of periodic batches in one rotation. A rotation must be much shorter than openMillis.
const rotationSlots = 10

// customerShares holds a node's shares of customers' accounts.
type customerShares struct {
	byKey    map[shareKey]*share
	counted  []*share                // shares with calls that the next periodic batch must report
	rotation [rotationSlots][]*share // every share is in one; forgotten ones stay until their turn
	added    int                     // selects the slot of the next new share
	turn     int                     // the slot that was examined last
}

// sharesLike returns the map that holds the share of an account.
func (k *Keeper) sharesLike(id control.AccountID) map[shareKey]*share {
	if id.OfCustomer() {
		return k.customers.byKey
	}
	return k.shares
}

func (k *Keeper) countShares() int { return len(k.shares) + len(k.customers.byKey) }

func (c *customerShares) add(s *share) {
	c.added = (c.added + 1) % rotationSlots
	c.rotation[c.added] = append(c.rotation[c.added], s)
}

// heatCustomers adds the customers' shares that are to be examined now to the hot ones.
func (k *Keeper) heatCustomers(periodic bool) {
	c := &k.customers
	if len(c.byKey) == 0 {
		return
	}
	heat := func(s *share) {
		if c.byKey[s.shareKey] == s {
			k.hot[s.shareKey] = s
		}
	}
	k.Cluster.View(func(state *control.Control) {
		state.EachContendedAccount(func(a *control.Account) {
			if s := c.byKey[shareKey{a.AccountID, a.Window}]; s != nil {
				heat(s)
			}
		})
	})
	if k.closing {
		for _, s := range c.byKey {
			heat(s)
		}
	}
	if !periodic {
		return
	}
	c.turn = (c.turn + 1) % rotationSlots
	c.rotation[c.turn] = slices.DeleteFunc(c.rotation[c.turn], func(s *share) bool { return c.byKey[s.shareKey] != s })
	for _, s := range slices.Concat(c.counted, c.rotation[c.turn]) {
		heat(s)
	}
	c.counted = nil
}

// appendCustomerAccounts appends the accounts of a call's customer in one budget, in the order of reservation.
func (k *Keeper) appendCustomerAccounts(list []control.AccountID, b *control.Budget, c *control.Call) []control.AccountID {
	var override *control.Override
	k.Cluster.View(func(state *control.Control) { override = state.Override(b.Name, c.Customer) })
	for _, m := range meterOrder {
		if _, limited := b.CustomerLimit(override, m); limited {
			list = append(list, control.CustomerAccount(b.Name, m, c.Customer))
		}
	}
	return list
}

// checkBlocked refuses a call if an override sets one of its limits to zero. That includes a call that costs nothing.
func (k *Keeper) checkBlocked(accounts []control.AccountID) error {
	for _, id := range accounts {
		if !id.OfCustomer() {
			continue
		}
		var limit uint64
		var limited bool
		k.Cluster.View(func(c *control.Control) { limit, limited = c.AccountLimit(id) })
		if limited && limit == 0 {
			const day = control.MeterNano // removing the override wakes deferred tasks earlier
			now := k.Cluster.Now()
			return &SpentError{id, 0, problem.CustomerBlocked(id.Budget, describeLimit(id, 0), day.End(day.Window(now))-now)}
		}
	}
	return nil
}

// describeLimit formats an account's limit, with its customer if it has one.
func describeLimit(id control.AccountID, limit int64) string {
	return id.Meter.Amount(uint64(limit)) + describeCustomer(id)
}

func describeCustomer(id control.AccountID) string {
	switch customer, ofCustomer := id.Customer(); {
	case !ofCustomer:
		return ""
	case customer == "":
		return " for the calls without a customer"
	default:
		return fmt.Sprintf(" for customer %q", customer)
	}
}

// busyError adds the account to the rejection of a call that found no room in it.
type busyError struct {
	account control.AccountID
	error
}

func (e *busyError) Unwrap() error { return e.error }

// ConcernsOneCustomer reports whether an error of [Keeper.Admit] comes from a customer's account, or from that of the
// calls without a customer.
func ConcernsOneCustomer(err error) bool {
	if spent, ok := errors.AsType[*SpentError](err); ok {
		return spent.Account.OfCustomer()
	}
	busy, ok := errors.AsType[*busyError](err)
	return ok && busy.account.OfCustomer()
}

// LimitsCustomers reports whether any budget applies to each customer.
func (k *Keeper) LimitsCustomers() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return slices.ContainsFunc(k.budgets, func(b *control.Budget) bool { return b.Extension.EachCustomer })
}

// CustomerAccounts returns the accounts of its customer that can refuse a call. free is as in [Request].
func (k *Keeper) CustomerAccounts(c *control.Call, free bool) []control.AccountID {
	k.mu.Lock()
	defer k.mu.Unlock()
	return slices.DeleteFunc(k.accountsOf(c), func(id control.AccountID) bool {
		return !id.OfCustomer() || free && metered(id.Meter) && k.checkBlocked([]control.AccountID{id}) == nil
	})
}

// obsoleteCustomerAccounts adds the accounts of past windows to a command, as far as it has room.
func obsoleteCustomerAccounts(command *control.AccountsDelete, customers control.CustomerView, now int64) {
	var windows [control.LastMeter + 1]int64
	for m := control.MeterCalls; m <= control.LastMeter; m++ {
		windows[m] = m.Window(now)
	}
	for a := range customers.Stored {
		if len(command.Accounts) == control.MaxShareUpdates {
			return
		}
		obsolete := a.Window < windows[a.Meter] || a.Meter == control.MeterOpen // every slot has expired
		if obsolete && a.Millis <= command.IdleSince {
			command.Accounts = append(command.Accounts, a.AccountID)
		}
	}
}
