// Package budget admits proxied calls under budgets, and records them in the ledger.
//
// Each limit has an account in the control shard, of which a node holds a share. [Keeper.Admit]
// reserves a call's likely usage from the share, and [Keeper.Settle] replaces the reservation with the
// real usage. Neither needs the network while the share lasts. [Keeper.Run] sends one command at a
// time, which records finished calls, charges them to their accounts and resizes the shares.
//
// # Invariants
//
//   - A node never relies on a larger share than the ledger has for it. It gives up an amount before
//     it proposes the return, and uses a grant only after its replica shows it.
//   - A call is admitted only while the share exceeds all other reservations and unrecorded charges.
//     Only one call per share may be short of cover: the one on the last remainder. A node therefore exceeds
//     its share by less than one call, plus whatever its other calls in flight use beyond their reservations.
//   - A call is in the journal before it is sent, and a batch before it is proposed. After a restart,
//     the old shares are returned only once every call in the journal is recorded.
//   - Calls reserve from accounts in one global order, so waiting calls cannot deadlock.
//
// One mutex guards all state. It is held during journal writes, which are not synced, and never
// during a request to the cluster.
package budget
