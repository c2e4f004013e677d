// Aliasgen writes ledger/aliases_generated.go. "go generate ./ledger" runs it.
//
// Package ledger gets an alias, or a forwarding function, for each of its released names that now belongs to another
// package. The golden list of package chaos/released says which names are released. It also gets every constant of package
// shard, so that callers name all formats, codes and verbs alike. Later names of the state machines get no alias.
package main
