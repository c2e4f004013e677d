// Package eval scores agents on test cases.
//
// [Read] converts a file of cases to a [Set]: records.go and csv.go split the file into records,
// fields.go and promptfoo.go convert records to cases, and check.go compiles their scorers. [Run]
// submits the cases as tasks, scores the results and returns a [Report].
//
// # Invariants
//
//   - Read rejects everything that could change a verdict and that it does not support, unless it is
//     told to skip and count it. Nothing is submitted for a file with an error.
//   - Every planned run has exactly one [Outcome], also if the evaluation is interrupted.
//   - Only a result that was scored is correct or wrong, and only those are reported to the cluster.
//   - The case is the unit of statistics. Repeating a case adds no certainty about other cases.
//
// The package does not import the node. CEL, JSON Schema and the reading of a judge's reply come from
// the node's quality gates, through [Gates].
package eval
