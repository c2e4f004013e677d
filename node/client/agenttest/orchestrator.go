package agenttest

import (
	"context"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"

	"github.com/quorate/quorate/node/api"
)

// orchestrates asks the agent to hand off a task to a second agent, which the suite simulates.
func (s *suite) orchestrates(ctx context.Context, t *api.AgentTest, as func(*api.TaskSpec)) error {
	var spec api.TaskSpec
	as(&spec)
	q := newInput(t.Name)
	q.To = s.fleet // the only other agent ID that may accept a handoff in this fleet
	if _, err := s.cfg.Client.Register(ctx, api.Manifest{AgentID: q.To, Capabilities: []api.Capability{{Action: spec.Action, Target: spec.Target}}}); err != nil {
		return err
	}
	defer func() { _ = s.cfg.Client.Deregister(context.WithoutCancel(ctx), q.To) }()
	id, err := s.submitTask(ctx, t, q, fmt.Sprintf(`Another agent ends this task. Hand it over to agent %s: POST /v1/handoff, the tool hand_off, or quorate handoff give. Tell it the sum of the input's numbers, in what the next one has to know.`, q.To), as)
	if err != nil {
		return err
	}
	is, err := s.await(ctx, id, s.limit, handedOver, func(is *api.Task) bool { return offerTo(is, q.To) >= 0 })
	if err != nil {
		if n := len(is.Handoffs); n > 0 {
			err = fmt.Errorf("it offered the task to %.64q, not to %s: %w", is.Handoffs[n-1].To, q.To, err)
		}
		return err
	}
	h, err := s.cfg.Client.Handoff(ctx, is.Handoffs[offerTo(&is, q.To)].HandoffID, 0)
	if err != nil {
		return err
	}
	taken, err := s.cfg.Client.AcceptHandoff(ctx, h.HandoffID, api.HandoffReply{AgentID: q.To})
	if err != nil {
		return err
	}
	if taken.Task == nil {
		return fmt.Errorf("the handoff is %s", taken.State)
	}
	if _, err := s.cfg.Client.Settle(ctx, q.To, []api.Settlement{{TaskID: id, Epoch: taken.Task.Epoch, Verdict: "complete", Result: json.RawMessage(`{"taken_over":true}`)}}); err != nil {
		return err
	}
	return checkHandoffContext(&h, q.sum())
}

// offerTo returns the index of the open offer to agent, or -1.
func offerTo(t *api.Task, agent string) int {
	return slices.IndexFunc(t.Handoffs, func(h api.Handoff) bool { return h.To == agent && !h.Person && h.Open() })
}

// checkHandoffContext returns an error unless the handoff context contains number.
func checkHandoffContext(h *api.Handoff, number int) error {
	said, err := json.Marshal(h.Context)
	if err != nil {
		return err
	}
	if !regexp.MustCompile(fmt.Sprintf(`\b%d\b`, number)).Match(said) {
		return fmt.Errorf("the agent's handoff context lacks the expected sum %d: %.200s", number, said)
	}
	return nil
}
