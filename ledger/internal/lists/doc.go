// Package lists has the slice operations that the ledger's packages share.
package lists
