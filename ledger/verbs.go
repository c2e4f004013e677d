package ledger

import "slices"

// verbs lists every audit record verb.
var verbs = []string{
	VerbSubmit, VerbComplete, VerbFail, VerbExpire, VerbDue, VerbTimeout, VerbCancel, VerbRetry, VerbDeclare,
	VerbLease, VerbRelease, VerbStolen, VerbApprove, VerbReject, VerbHold, VerbResolve, VerbDoubt,
	VerbCheckpoint, VerbSnapshot, VerbVerified, VerbRollback, VerbRolledBack, VerbSaga, VerbDependency,
	VerbRefused, VerbClusterInit, VerbNodeUp, VerbNodeRemove, VerbPlacementInit, VerbNodeAdmit,
	VerbNodeUninvite, VerbNodeJoin, VerbNodeState, VerbNodeRetire, VerbAgentRegister, VerbAgentState,
	VerbNodeReplace, VerbReplicationSet, VerbScheduleSkip, VerbReport, VerbNote,
	VerbAgentDeregister, VerbClusterRestored, VerbAuditFormat, VerbFormat, VerbClockStep, VerbNodeKey, VerbErase, VerbEvict,
	VerbFleetRetention, VerbCompliance, VerbPackPut, VerbPackRemove, VerbFleetBind, VerbTokenPut,
	VerbTokenRemove, VerbClusterRekey, VerbIdentityPut, VerbIdentityRotate, VerbIdentityState, VerbAgentPermit,
	VerbAgentOpinion, VerbVerdict, VerbHandoffOffered, VerbHandoffQueued, VerbHandoffAccepted, VerbHandoffRefused,
	VerbHandoffWithdrawn, VerbHandoffEnded, VerbReserve, VerbReserveLine, VerbReserveProlong, VerbReserveEnd,
	VerbReserveExpire, VerbReservePass, VerbPitfall, VerbPitfallRemove, VerbMessage, VerbMessageRead,
	VerbMessageEnd, VerbLeaderStand, VerbLeaderElect, VerbLeaderRenew, VerbLeaderEnd, VerbCredentialPut,
	VerbCredentialRemove, VerbBudgetPut, VerbBudgetRemove, VerbBudgetSpent, VerbCredentialUse, VerbCertify,
	VerbCertificateEnd, VerbOutletPut, VerbOutletRemove, VerbChecked, VerbGatePut, VerbGateRemove,
	VerbBlueprintPut, VerbBlueprintRemove, VerbRestorePoint, VerbAgentOwner, VerbBackup, VerbBackupFailed,
	VerbFleetAutonomy, VerbFleetRequirements, VerbFleetReservations, VerbResourcePut, VerbResourceDelete,
	VerbStep, VerbStepOpen, VerbSuspend, VerbResume,
}

// KnownVerb reports whether verb is a valid audit record verb.
func KnownVerb(verb string) bool { return slices.Contains(verbs, verb) }
