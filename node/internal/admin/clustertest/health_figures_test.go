//go:build integration

package clustertest_test

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
)

var htmlTag = regexp.MustCompile(`<[^>]*>`)

// pageText returns a console page without its markup.
func (s *shop) pageText(token, path string) string {
	return strings.Join(strings.Fields(htmlTag.ReplaceAllString(s.page(token, path), "")), " ")
}

func TestQueuePositionCountsAllShards(t *testing.T) {
	inShop(t, func(t *testing.T, s *shop) {
		submit := func(key, fleet, priority string) string {
			s.Advance(2 * time.Millisecond)
			return s.Submit(api.TaskSpec{FleetID: fleet, Action: "pack", Target: "box", IdempotencyKey: key, Priority: priority})
		}
		s.ok(s.Nodes[0].ClientWith(s.AdminToken).Register(t.Context(), s.Manifest("shared", "pack:box")))
		var queue []string
		for i := range 24 {
			queue = append(queue, submit(fmt.Sprint("order-", i), "shop", ""))
			submit(fmt.Sprint("other-", i), "bank", "")
		}
		urgent := submit("urgent", "shop", "high")
		for ahead, id := range append([]string{urgent}, queue...) {
			want := fmt.Sprintf("behind %d in its queue", ahead)
			if ahead == 0 {
				want = "next in its queue"
			}
			why, err := s.Nodes[ahead%3].Why(t.Context(), id)
			must(t, err)
			expectParts(t, "the explanation", fmt.Sprint(why), want, "other fleets have 24 ready tasks")
		}
	})
}

func TestWhyOmitsFleetsThatShareNoAgent(t *testing.T) {
	inShop(t, func(t *testing.T, s *shop) {
		s.Advance(time.Second) // Why reads the local replica, which must have applied the registration of ada

		for i := range 9 { // ada can pack, but only for shop
			s.Submit(api.TaskSpec{FleetID: "bank", Action: "pack", Target: "box", IdempotencyKey: fmt.Sprint(i)})
		}
		why, err := s.owner.Why(t.Context(), s.Submit(shopJob))
		must(t, err)
		if why.Summary != "waits: next in its queue, for 1 healthy worker" || len(why.Details) > 0 {
			t.Errorf("the task %s, with the details %q; want it next, and no other fleet", why.Summary, why.Details)
		}
	})
}

func TestQueueWithoutAgentIsReportedByFleet(t *testing.T) {
	inShop(t, func(t *testing.T, s *shop) {
		s.Submit(shopJob)
		for i := range 9 { // ada can pack, but only for shop
			s.Submit(api.TaskSpec{FleetID: "bank", Action: "pack", Target: "box", IdempotencyKey: fmt.Sprint(i)})
		}
		s.Submit(api.TaskSpec{FleetID: "shop", Action: "ship", Target: "box"})
		s.Advance(12 * time.Second)
		s.register("ada", "pack:box")
		s.Advance(time.Second)

		gauge := regexp.MustCompile(`(?m)^quorate_l5_tasks_without_agent (\d+)$`)
		total := 0
		for _, n := range s.Nodes {
			_, metrics := n.Fetch("GET", "/metrics", s.AdminToken, "")
			tasks, err := strconv.Atoi(gauge.FindStringSubmatch(metrics)[1])
			must(t, err)
			total += tasks
		}
		if total != 10 {
			t.Errorf("the metric counts %d tasks without an agent, want 10", total)
		}
		expectParts(t, "the overview", s.pageText(s.AdminToken, ""), "2 stuck", "the oldest has waited 13 s", "pack:box in fleet bank · 9 tasks waiting",
			"ship:box in fleet shop · 1 task waiting", "--can 'pack:box' --fleet 'bank'")
		own := s.pageText(s.token, "")
		if !strings.Contains(own, "1 stuck") || strings.Contains(own, "bank") {
			t.Errorf("a fleet's overview must list only its own queue: %s", own)
		}
	})
}

func TestConsoleListsADeadNodeFirst(t *testing.T) {
	inShop(t, func(t *testing.T, s *shop) {
		s.failEach(shopJob, "torn", "torn")
		s.Submit(api.TaskSpec{Action: "pay", Target: "bill", Approval: []byte(`{"approvers":1}`)})
		expectParts(t, "the overview", s.pageText(s.AdminToken, ""), " 3 nodes", "in fleet shop · 2 tasks failed permanently")

		s.Nodes[2].Kill()
		s.Advance(5 * time.Second) // the console still caches the doctor's report
		_, first, _ := strings.Cut(s.page(s.AdminToken, ""), `<li class="item`)
		first, _, _ = strings.Cut(first, "</li>")
		expectParts(t, "the first item", first, "is unreachable", "restart the node")
		expectParts(t, "the header", s.pageText(s.AdminToken, "tasks"), "2 of 3 nodes up")
	})
}

func TestWorkflowPageNamesItsEffectInDoubt(t *testing.T) {
	inShop(t, func(t *testing.T, s *shop) {
		call := func(l api.Lease, child api.TaskSpec) {
			steps := []api.StepRequest{{Name: "next", Task: &child}}
			s.ok(s.owner.SaveSteps(t.Context(), l.TaskID, api.StepsRequest{AgentID: "ada", Epoch: l.Epoch, Steps: steps}))
			s.ok(s.owner.Suspend(t.Context(), l.TaskID, api.SuspendRequest{AgentID: "ada", Epoch: l.Epoch, Names: []string{"next"}, Need: 1}))
		}
		unrelated := s.start(shopJob)
		call(unrelated, api.TaskSpec{Action: "ship", Target: "box"})
		workflows := []api.Lease{s.start(shopJob)}
		for i := range 3 {
			call(workflows[i], shopJob)
			workflows = append(workflows, s.Lease("ada"))
		}
		call(workflows[3], api.TaskSpec{Action: "pay", Target: "bank", Guarantee: "exactly_once", IdempotencyKey: "pay-7", Verify: []byte(`{"person":"lead"}`)})
		pending, err := s.owner.Tasks(t.Context(), api.TaskFilter{Key: "pay-7"})
		must(t, err)
		approver := s.Nodes[0].ClientWith(s.Token(api.NewToken{Name: "lead", Roles: []string{api.RoleApprover}, FleetID: "shop"}))
		s.ok(approver.Approve(t.Context(), pending.Tasks[0].TaskID, api.Judgement{}))
		s.register("clerk", "pay:bank")
		payment := s.Lease("clerk")
		s.Settle("clerk", payment, api.Settlement{Verdict: api.VerdictFail, Error: "timeout"})
		s.AwaitState(payment.TaskID, "unknown")

		const notice = "pay:bank pay-7 is in doubt"
		for depth, l := range workflows {
			expectParts(t, fmt.Sprint("the workflow at depth ", depth), s.pageText(s.token, "tasks/"+l.TaskID), notice)
		}
		if strings.Contains(s.pageText(s.token, "tasks/"+unrelated.TaskID), notice) {
			t.Error("another workflow's page names the payment")
		}
	})
}
