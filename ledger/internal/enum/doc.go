// Package enum names and parses the values of the ledger's enumerations.
package enum
