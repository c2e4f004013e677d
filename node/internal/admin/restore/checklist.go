package restore

import (
	"fmt"

	"github.com/quorate/quorate/ledger/task"
)

// checklist returns the steps that follow a restore, in order. since names the end of the source's history.
// docs/operate/backup.md has the same steps, which a test compares.
func checklist(since string) []string {
	const verificationDays = task.VerificationPeriodMillis / (24 * 3_600_000)
	return []string{
		"Stop the old cluster, the workers and the clients. Then start the new nodes.",

		"Repeat the changes since the " + since + ": token revocations, cancellations, pauses, disabled fleets and schedule pauses. " +
			"Lower each budget by what the provider has billed since.",

		"At each target system, list the refunds and other undos since the " + since + ". " +
			"If the cluster has their workflows, or open tasks that would submit them, run `quorate task cancel ID` for each. " +
			"Otherwise a verifier finds the charge, and a refunded order can complete unpaid. " +
			"A cancellation submits the refund again, and only its verifier recognizes the repeat.",

		"At each target system, also list the effects since the " + since + " that have no verifier or no key of their own. " +
			"They can run twice if their workflow is submitted again. Cancel the open tasks that would submit such a workflow.",

		"Start the workers, including those of the verifiers. If the cluster is paused, run `quorate resume`. " +
			fmt.Sprintf("For %d days, every new effect that has a verifier is verified before it runs. ", verificationDays) +
			"This can take a minute at first, so an effect with a shorter deadline can time out without running.",

		"Let the clients submit the lost work again under the same keys, and repeat the lost signals, answers and keyed messages. " +
			"Never resubmit an order that was refunded before format 9 (version 0.6.0), or that you listed in step 3: it could be refunded twice. " +
			"Leave out those orders and the work that you listed in step 4, finish them by hand, and keep their clients from retrying them later.",

		"Run `quorate task list --state unknown`. If an effect has no verifier, check its target system and run `quorate task resolve`. " +
			"If verifiers are failing, fix them and run `quorate task retry --state unknown`.",

		"Run `quorate doctor`, which lists the scheduled times that the restore has skipped. If the old cluster ran none of them, run `quorate schedule trigger NAME --skipped`.",

		"Reconcile the effects that were found already done: `quorate ledger log --verb verified --detail 'says yes'`. " +
			"Once no lost work is left to submit or resolve, `quorate cluster verification --end` lets new effects run unverified.",
	}
}

// planChecklist also adds the steps to the warnings, for programs that show only those.
func (r *restore) planChecklist() {
	r.warn("effects submitted after the " + r.sourceTime() + " are not known to this cluster, nor are their idempotency keys")
	r.out.Checklist = checklist(r.sourceTime())
	r.out.Warnings = append(r.out.Warnings, r.out.Checklist...)
}
