// Package abandon bounds and reports the handlers that ignore their stop signal, for packages client and durable.
//
// A handler cannot be killed. If it still runs [After] its stop signal, whatever the reason, its worker abandons it:
// the handler loses its slot, but its outcome is reported if it ever returns. Each such handler keeps a goroutine and
// whatever that refers to, so their number needs a bound. A slow handler looks like a hung one for a while, so the
// bound has two stages:
//
//   - With [Spare] more abandoned handlers than slots, the worker takes no tasks. Cancelling all running tasks at
//     once therefore does not reach the limit.
//   - If none of them returns for [HungAfter], they count as hung, and the worker stops with [ErrHung].
//
// The Python and TypeScript SDKs have the same rules, in abandoned.py and abandoned.ts.
package abandon
