// Package fleet stores the records of fleets, which are the cluster's tenants, and the pauses. It determines which
// fleet an agent belongs to.
//
// A record holds only what the platform's admins decide. Other packages enforce it: ops and authn
// decide what a caller sees, agents which agent receives a task, and rules which tasks are allowed.
// They read a snapshot of the local control replica. A write returns after every reachable node has
// applied it.
//
// A fleet needs no record unless the cluster requires one. Without a record, a fleet is open.
package fleet
