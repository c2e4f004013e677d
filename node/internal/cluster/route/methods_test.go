package route

import (
	"go/ast"
	"go/parser"
	"go/token"
	"testing"
)

// These wire numbers must be stable across versions. Duplicate keys fail to compile.
var (
	methodNumbers = map[Method]uint8{
		MethodDo:              1,
		MethodTask:            2,
		MethodTasks:           3,
		MethodRenew:           4,
		MethodHeld:            6,
		MethodStats:           7,
		MethodAgents:          8,
		MethodLiveness:        9,
		MethodAgentGone:       10,
		MethodSessions:        15,
		MethodPressure:        78,
		MethodSpaceDemands:    79,
		MethodWhy:             11,
		MethodPendingAttempts: 171,
		MethodBackup:          217,
		MethodCut:             219,
		MethodCutShard:        223,
		MethodInspectLog:      218,
		MethodCosign:          12,
		MethodPacks:           13,
		MethodLease:           238,
		MethodSteal:           14,
		MethodRenewMany:       40,
		MethodBodies:          60,
		MethodDamage:          74,
		MethodRecords:         61,
		MethodShard:           62,
		MethodChange:          63,
		MethodHosts:           64,
		MethodCreate:          65,
		MethodDrop:            66,
		MethodRetired:         67,
		MethodNodes:           68,
		MethodReturnLeases:    90,
		MethodLeasesOf:        94,
		MethodLeaseIsolated:   112,
		MethodHolding:         91,
		MethodJournal:         92,
		MethodAgentUsage:      93,
		MethodRetention:       97,
		MethodStealUnstarted:  110,
		MethodMove:            111,
		MethodHead:            120,
		MethodLinks:           121,
		MethodLeaf:            122,
		MethodNote:            46,
		MethodDerived:         45,
		MethodFind:            123,
		MethodNewest:          124,
		MethodOutput:          125,
		MethodOutputs:         126,
		MethodGates:           188, MethodBlueprints: 189,
		MethodTokens: 140, MethodTokenUses: 141, MethodClusterKey: 142, MethodKeyring: 143,
		MethodReservations: 150, MethodReservation: 151, MethodHolders: 152, MethodReservationRule: 153,
		MethodEvaluatePacks: 246, MethodEvaluateGate: 247,
		MethodStreamAppend: 127, MethodStreamCopy: 128, MethodStreamRead: 129, MethodFileRead: 133,
		MethodKeyed: 241, MethodKeyedList: 242,
		MethodSteps: 248, MethodQuestions: 249,
		MethodScheduleCursors: 210,
		MethodLanes:           230, MethodLastHolder: 231,
		MethodIdentity:   144,
		MethodFormats:    130,
		MethodRetryPlan:  134,
		MethodShardTime:  177,
		MethodLeave:      69,
		MethodStepDown:   70,
		MethodDelegate:   50,
		MethodLinkLeases: 51,
		MethodLinkStates: 52,
		MethodLinkCounts: 53,
		MethodIsolation:  113,

		MethodRelatives:    137,
		MethodEarlierRetry: 138,
		MethodQueueAhead:   145,
		MethodLinkUpload:   54,
		MethodMatchesKey:   131,
		MethodAgentPage:    132,
		MethodRelatedTasks: 135,
		MethodFleetRows:    239,

		MethodCallbackConflict: 139,

		MethodCoveredChildren: 136,
		MethodLinkKeyHolder:   55,

		MethodIdleAgents: 34,
		MethodEvidence:   35,
		MethodActivities: 175,
		MethodUnreadable: 176,

		MethodAutonomy:  172,
		MethodTrustDays: 170,
		MethodHandoff:   160,
		MethodHandoffs:  161,
		MethodPitfalls:  180, MethodCredentials: 183, MethodLogPosition: 184, MethodHeldTasks: 185, MethodBudgets: 186, MethodCosts: 187,
		MethodMessages: 181,
		MethodLeaders:  182,

		MethodAutoApprove: 215,
		MethodPrompts:     207,
		MethodBarAgent:    216,
		MethodLeaseEpoch:  212,
		MethodLastLoss:    213,
		MethodApprovers:   214,
		MethodQuota:       220,
		MethodFleetUsage:  221,
		MethodKnownKeys:   222,
		MethodFleetStats:  205,
		MethodLimitUsage:  25,
		MethodPassesOn:    36,
		MethodFence:       37,
		MethodSaveShards:  38,
		MethodCatchUp:     200,
	}
	notifyNumbers = map[uint8]uint8{
		NotifyQuotaUsed: 220, NotifyKeyOwners: 230,
		NotifyOutput:           125,
		NotifyHold:             30,
		NotifyThrottled:        187,
		NotifyCredit:           10,
		NotifyGrants:           11,
		NotifyStart:            12,
		NotifyStartRejected:    13,
		NotifyDepths:           1,
		NotifyConfirm:          3,
		NotifySession:          40,
		NotifyLoad:             50,
		NotifyLoads:            170,
		NotifyBusy:             184,
		NotifyLeads:            60,
		NotifyClock:            61,
		NotifyIdle:             93,
		NotifyStealable:        94,
		NotifyIdleAgents:       95,
		NotifyRemoteAssignment: 96,
		NotifyWitness:          97,
		NotifyDisconnect:       146,
		NotifyRevoked:          41,
		NotifyInbox:            160,
	}
)

func TestMethodNumbers(t *testing.T) {
	for _, numbers := range []map[uint8]uint8{methodNumbers, notifyNumbers} {
		for is, want := range numbers {
			if is != want {
				t.Errorf("%d was %d", is, want)
			}
		}
	}
	f, err := parser.ParseFile(token.NewFileSet(), "methods.go", nil, 0)
	if err != nil {
		t.Fatal(err)
	}
	names := 0
	ast.Inspect(f, func(n ast.Node) bool {
		if s, ok := n.(*ast.ValueSpec); ok {
			names += len(s.Names)
		}
		return true
	})
	if listed := len(methodNumbers) + len(notifyNumbers); names != listed {
		t.Errorf("%d numbers in methods.go, %d here", names, listed)
	}
}
