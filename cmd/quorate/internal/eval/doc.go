// Package eval scores agents on test cases.
//
// [Read] converts a file of cases to a [Set]: records.go and csv.go split the file into records,
// fields.go and promptfoo.go convert records to cases, and check.go compiles their scorers. [Run]
// submits the cases as tasks, scores the results and returns a [Report].
//
// "quorate help --all eval" specifies the statistics, the numeric scorer and the reading of tables.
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
//
// # Candidates
//
// --agent and --each-agent use the affinity key agent:ID, so a fleet's requirements still apply. If the named agent has
// left and another takes its task, that result is omitted. With --fleet, --each-agent skips other fleets' dedicated
// agents.
//
// # Leaked answers
//
// A set gives its answers away in these cases:
//   - Repeating the task, or one of its fields, reaches --min-score: Omit the field with --input-field. Score choices
//     and passages with exact instead of contains. Shuffle the choices if one position is nearly always correct.
//   - A field other than the usual input fields contains the answer in more than half of the cases: Omit it. If the
//     agent's job is to find the answer there, add --allow-answer-in NAME.
//
// In "agent test", a result that repeats the input is wrong without asking a judge, unless it is the expected value.
//
// # Verdicts
//
// Each correct or wrong result is reported with POST /v1/tasks/ID/verdict, together with the digest of the set. The
// digest covers the tasks and scorers, but not the file's name or encoding. A submitter token is enough. If the cluster
// rejects verdicts, the command warns and still scores the results.
//
// A withdrawal gives each task a verdict audit record, through DELETE /v1/tasks/ID/verdict. A certificate that was
// earned on the set is revoked if the run was an "agent test". One that was revoked for bad results is restored, unless
// the remaining evidence is bad too or the agent has changed. Older evidence that a long run displaced does not return.
//
// # Usual field names
//
// The usual input fields are inputs, question, q, prompt, query, text, problem, instruction, messages, content,
// context, contexts, passage, document, article, sentence, premise, hypothesis, choices, options, endings, numbered
// ones such as option_1, and the choices A to J.
//
// # Variables of promptfoo
//
// A variable that only assertions use is not sent if there are prompts, or if it is named like an expected value.
//
// # Errors and unanswered cases
//
// ERRORS counts attempts that failed or timed out, and results that a judge could not score; their text is always
// shown. UNANSWERED tasks were cancelled or never ran.
//
// # Tests
//
//   - A case file's layout changes neither its cases nor its digest, and unsupported options are rejected. Run
//     "go test ./cmd/quorate/internal/eval -run 'Layout|Unsupported'".
//   - Comparisons are paired by case, and repeats add no certainty. Run
//     "go test ./cmd/quorate/internal/eval -run Paired".
//   - Errors, broken judges and unanswered cases are not wrong answers. Run
//     "go test ./cmd/quorate/internal/eval -run 'Errors|Judge|Partial'".
//   - A good, a poor and a useless agent each get the score, certificate and work that they deserve. Run
//     "go test -tags e2e ./docs -run Tutorials/quality -args -quorate PATH".
package eval
