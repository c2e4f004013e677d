// Package report generates and verifies reports of the rule pack decisions in a period, for compliance owners
// and outside auditors.
//
// [Write] reads an audit log export once, in bounded memory:
//   - scan.go hashes every record and compares the trees with the signed checkpoint.
//   - history.go follows the changes of rules, and finds the periods without a pack.
//   - controls.go adds the changes of all other controls, and their values.
//   - scope.go decides which packs and records belong to the regulation.
//   - sorter.go sorts the records of the actions in scope on disk, by action time.
//   - evidence.go finds the evidence that actions lack, and mandatory.go the mandatory regulations without a pack.
//   - row.go builds one row per action from its records, and proof.go embeds their Merkle paths.
//   - page.go and json.go write the document.
//
// [Verify] proves a whole report in one of two ways. A node's report ends in a seal: the proof of an audit record
// that holds the report's digest (seal.go). A report that was built from an export is built again and compared.
//
// Verify also rebuilds each row from its proved records. Changing the text of a row, or anything in a report
// from an export, therefore requires a new version of the format.
//
// # Contents
//
//   - Periods without a pack: Each time that a fleet had no bound or pinned pack for the regulation, and the actions
//     that were submitted or ran then. For a fleet that never had one, actions are only counted, unless you name it
//     with --fleet.
//   - Rule changes: Every change to a control of the fleet or of all fleets, with the person, token, and old and new
//     value. Controls are packs, bindings, gates, fleet settings and policies, pauses, limits, schedules, tokens,
//     permits, credentials, budgets, webhooks, remote agents and blueprints.
//   - Actions in scope: Each action requested in the period that a rule for the regulation evaluated, or that names the
//     regulation. A row has the requester, agent, approver, ticket, article, decision and outcome. A child task's row
//     also names its parent and the people behind it.
//   - Evidence: A row has the references that its action supplied (evidence in JSON). Required evidence that it lacked
//     (missing_evidence), or that its records do not mention (unrecorded_evidence), is a caveat. An action that was
//     refused or ended before it ran needs none, and a sign-off is missing only once the action may run without it.
//   - Mandatory regulations: A manifest's mandatory regulation is a caveat if the fleet has no pack for it at the end
//     of the period, or had none when a task was created. It prevents ready_for_submission only in a report about
//     that regulation, its manifest or all packs. Every other caveat always does.
//
// Replacing a pack with a weaker one hides no action. If no rule for the regulation evaluated a task, but a rule of a
// pack that its fleet had earlier selects it, the task is in scope and has a finding that names that pack
// (selected_by_removed_pack in JSON). This needs the earlier pack's text, so do not delete it; the report for the
// period of the replacement warns if it is missing.
//
// A reader who cannot see every fleet gets no names or values of shared tokens, permits, credentials, budgets, webhooks
// and remote agents, and no values of a control that moved to another fleet. Values are also omitted beyond 32 MiB per
// report. The first 1,000 actions include their audit records and proofs; --proofs changes that number.
//
// # Signatures
//
// A majority of the nodes signs the seal of a cluster's report, whether it is HTML, JSON or /wwa evidence. A missing or
// foreign signature fails verification. ledger/proof/FORMAT.md specifies the seal.
//
// For an unsigned report from a cluster, --rows-only proves that each row with proofs matches records in the signed
// log. Deleted or added rows, totals and the period are not checked. A report in version 2 of the format still
// verifies, but lists only changes of packs, bindings, pins and gates. Before version 4, a report also
// listed the actions that only another pack of their fleet evaluated.
package report
