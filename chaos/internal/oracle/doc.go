// Package oracle checks a chaos run against what the target and the agents observed.
// It does not read the cluster's ledger.
//
// All times come from one process's monotonic clock. A lease counts from when
// its request was sent and a hold from when its response arrived, so a slow
// machine shortens the intervals that are checked and never widens them.
//
// Package chaos lists the rules. [Log.Checks] counts how often each was checked.
package oracle
