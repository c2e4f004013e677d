// Package driver runs one turn of a coding agent, and reports what it observed. It decides nothing
// about retries, budgets or merges.
package driver
