//go:build e2e

package node_test

import (
	"cmp"
	"encoding"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/nodetest/realtime"
)

var goldenFlag = flag.Bool("golden", false, "add new message fields to the golden list")

// methodNames names the peer methods that have JSON bodies.
var methodNames = map[route.Method]string{
	route.MethodTask: "task", route.MethodTasks: "tasks", route.MethodRenew: "renew", route.MethodHeld: "held", route.MethodStealUnstarted: "rob",
	route.MethodLimitUsage:    "limit_usage",
	route.MethodEvaluatePacks: "evaluate_packs", route.MethodEvaluateGate: "evaluate_gate",
	route.MethodCatchUp: "catch_up", route.MethodAutoApprove: "auto_approve", route.MethodBarAgent: "bar_agent", route.MethodApprovers: "approvers",
	route.MethodMove: "transfer", route.MethodReturnLeases: "give_back", route.MethodAgentUsage: "elsewhere", route.MethodHolding: "holding",
	route.MethodStats: "stats", route.MethodFleetStats: "fleet_stats", route.MethodAgents: "agents", route.MethodLiveness: "seen", route.MethodAgentGone: "gone", route.MethodRenewMany: "renew_many",
	route.MethodPassesOn: "passes_on", route.MethodFence: "fence", route.MethodSaveShards: "save_shards",
	route.MethodDamage: "damage", route.MethodLeave: "leave", route.MethodShardTime: "shard_time", route.MethodCut: "cut",
	route.MethodPacks: "packs", route.MethodRetention: "retention", route.MethodWhy: "why", route.MethodBodies: "bodies", route.MethodRecords: "records",
	route.MethodShard: "shard", route.MethodChange: "change", route.MethodHosts: "hosts", route.MethodCreate: "create", route.MethodDrop: "drop",
	route.MethodRetired: "retired", route.MethodNodes: "nodes", route.MethodCosign: "cosign", route.MethodHead: "head", route.MethodLinks: "links",
	route.MethodNote: "note", route.MethodDerived: "derived",
	route.MethodLeaf: "leaf", route.MethodFind: "find", route.MethodNewest: "newest", route.MethodOutput: "output", route.MethodOutputs: "outputs",
	route.MethodFormats: "formats", route.MethodMatchesKey: "means", route.MethodRelatedTasks: "kin", route.MethodAgentPage: "agent_page",
	route.MethodReservations: "reservations", route.MethodReservation: "reservation", route.MethodHolders: "holders", route.MethodReservationRule: "reservation_rule",
	route.MethodTokens: "tokens", route.MethodTokenUses: "token_uses", route.MethodClusterKey: "cluster_key", route.MethodKeyring: "keyring", route.MethodIdentity: "identity",
	route.MethodStreamAppend: "stream_append", route.MethodStreamCopy: "stream_copy", route.MethodStreamRead: "stream_read", route.MethodFileRead: "file_read",
	route.MethodLanes: "lanes", route.MethodLastHolder: "last_holder", route.MethodHandoff: "handoff", route.MethodHandoffs: "handoffs",
	route.MethodPressure: "pressure", route.MethodSpaceDemands: "space_demands",
	route.MethodKeyed: "keyed", route.MethodKeyedList: "keyed_list", route.MethodFleetRows: "fleet_rows",
	route.MethodCoveredChildren: "covered_children",
	route.MethodSteps:           "steps", route.MethodQuestions: "questions", route.MethodRetryPlan: "retry_plan",
	route.MethodQuota: "quota", route.MethodFleetUsage: "fleet_usage", route.MethodKnownKeys: "known_keys",
	route.MethodIdleAgents: "idle_agents", route.MethodEvidence: "evidence", route.MethodUnreadable: "unreadable",
	route.MethodActivities: "activities", route.MethodLeasesOf: "leases_of", route.MethodTrustDays: "trust_days", route.MethodAutonomy: "autonomy",
	route.MethodPendingAttempts: "pending_attempts",
	route.MethodLeaseIsolated:   "lease_isolated",
	route.MethodIsolation:       "isolation",
	route.MethodLeaseEpoch:      "lease_epoch",
	route.MethodLinkUpload:      "link_upload",
	route.MethodLinkKeyHolder:   "link_key_holder",
	route.MethodLastLoss:        "last_loss",
	route.MethodScheduleCursors: "schedule_cursors",

	route.MethodPrompts:   "prompts",
	route.MethodRelatives: "relatives",

	route.MethodCallbackConflict: "callback_conflict",

	route.MethodStepDown: "step_down",
	route.MethodSessions: "sessions",

	route.MethodEarlierRetry: "earlier_retry",
	route.MethodQueueAhead:   "queue_ahead",

	route.MethodDelegate: "delegate", route.MethodLinkLeases: "link_leases", route.MethodLinkStates: "link_states", route.MethodLinkCounts: "link_counts",

	route.MethodPitfalls: "pitfalls", route.MethodMessages: "messages", route.MethodLeaders: "leaders",
	route.MethodCredentials: "credentials", route.MethodLogPosition: "place", route.MethodHeldTasks: "working", route.MethodBudgets: "budgets", route.MethodCosts: "costs", route.MethodGates: "gates", route.MethodBlueprints: "blueprints",
}

var noticeNames = map[uint8]string{route.NotifyRevoked: "revoked", route.NotifyHold: "hold", route.NotifyKeyOwners: "key_owners", route.NotifyDepths: "depths", route.NotifyLoad: "load", route.NotifyLoads: "loads", route.NotifyRemoteAssignment: "gift", route.NotifyInbox: "mail", route.NotifyBusy: "busy", route.NotifyWitness: "witness", route.NotifyThrottled: "throttled", route.NotifyQuotaUsed: "quota_used"}

// Nodes of different releases exchange JSON, so no field in testdata/released/messages.txt may be
// renamed, retyped or removed. `go test -tags e2e ./node -run BodiesKeep -golden` adds new fields.
func TestBodiesKeepTheirFields(t *testing.T) {
	var now []string
	k := realtime.CoreOf(realtime.Start(t, 1, realtime.Single).Nodes[0])
	for m, types := range k.Bodies() {
		name := methodNames[m]
		if name == "" {
			t.Errorf("method %d has no name here", m)
		}
		now = append(now, fields(name+" <", types[0], nil)...)
		now = append(now, fields(name+" >", types[1], nil)...)
	}
	for kind, notice := range k.Told() {
		name := noticeNames[kind]
		if name == "" {
			t.Errorf("notice %d has no name here", kind)
		}
		now = append(now, fields(name+" notice", notice, nil)...)
	}
	const golden = "testdata/released/messages.txt"
	b, err := os.ReadFile(golden)
	if err != nil && !*goldenFlag {
		t.Fatal(err)
	}
	released := strings.Split(strings.TrimSpace(string(b)), "\n")
	for _, line := range released {
		if line != "" && !slices.Contains(now, line) {
			t.Errorf("field removed, but earlier releases rely on it: %s", line)
		}
	}
	if *goldenFlag {
		now = append(now, released...)
		slices.Sort(now)
		if err := os.WriteFile(golden, []byte(strings.TrimSpace(strings.Join(slices.Compact(now), "\n"))+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

// fields returns the path of each JSON field of a type. It stops at recursive types, such as the
// causes of api.Error.
func fields(path string, t reflect.Type, within []reflect.Type) (list []string) {
	text := reflect.TypeFor[encoding.TextMarshaler]()
	switch {
	case slices.Contains(within, t):
		return nil
	case t == reflect.TypeFor[json.RawMessage]():
		return []string{path + " any"}
	case t.Implements(text):
		return []string{path + " text"}
	case t.Kind() == reflect.Pointer:
		return fields(path, t.Elem(), within)
	case t.Kind() == reflect.Slice && t.Elem().Kind() != reflect.Uint8, t.Kind() == reflect.Array && t.Elem().Kind() != reflect.Uint8:
		return fields(path+"[]", t.Elem(), within)
	case t.Kind() == reflect.Map:
		return fields(fmt.Sprintf("%s{%s}", path, t.Key().Kind()), t.Elem(), within)
	case t.Kind() != reflect.Struct:
		return []string{path + " " + t.Kind().String()}
	}
	for f := range t.Fields() {
		name, options, _ := strings.Cut(f.Tag.Get("json"), ",")
		if name == "-" || !f.IsExported() && !f.Anonymous {
			continue
		}
		at := path
		if !f.Anonymous || name != "" {
			at += " ." + cmp.Or(name, f.Name)
		}
		if strings.Contains(options, "string") {
			at += " quoted"
		}
		list = append(list, fields(at, f.Type, append(within[:len(within):len(within)], t))...)
	}
	return list
}
