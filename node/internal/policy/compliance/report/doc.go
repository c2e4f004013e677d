// Package report generates a verifiable HTML report of the rule pack decisions in a month, for
// compliance owners and outside auditors.
//
// [Write] reads an audit log export once, in bounded memory:
//   - scan.go hashes every record and compares the trees with the signed checkpoint.
//   - sorter.go sorts the records of the actions in scope on disk, by action time.
//   - page.go builds one row per action from its records.
//   - proof.go embeds the records and their Merkle paths in the row.
//
// A row depends only on its records, so [Verify] rebuilds each row from the proved records and
// compares it with the page. Changing the text of a row would make existing reports fail
// verification.
package report
