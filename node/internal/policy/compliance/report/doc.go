// Package report generates and verifies reports of the rule pack decisions in a period, for compliance owners
// and outside auditors.
//
// [Write] reads an audit log export once, in bounded memory:
//   - scan.go hashes every record and compares the trees with the signed checkpoint.
//   - history.go follows the changes of rules, and finds the periods without a pack.
//   - controls.go adds the changes of all other controls, and their values.
//   - scope.go decides which packs and records belong to the regulation.
//   - sorter.go sorts the records of the actions in scope on disk, by action time.
//   - row.go builds one row per action from its records, and proof.go embeds their Merkle paths.
//   - page.go and json.go write the document.
//
// [Verify] proves a whole report in one of two ways. A node's report ends in a seal: the proof of an audit record
// that holds the report's digest (seal.go). A report that was built from an export is built again and compared.
//
// Verify also rebuilds each row from its proved records. Changing the text of a row, or anything in a report
// from an export, therefore requires a new version of the format.
package report
