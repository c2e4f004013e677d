// Package registry presents agents together with their identities, following the agent registry
// specification of Works With Agents (CC BY 4.0).
//
// It has no storage of its own. An [api.Entry] combines an agent's manifest, key and permit. It has
// three capability lists: declared by the agent, currently available, and authorised by an admin
// (the permit). The permit limits every task assignment, whatever the manifest declares.
package registry
