package steps

import (
	"context"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/hex"
	"encoding/json"
	"net/http"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// A callback's caller has no token, and stops retrying after most 4xx statuses. Invariants:
//
//   - Only the leader's state proves a ticket wrong. A replica's match is enough, because the ledger checks that the
//     ticket's step still exists.
//   - A wrong ticket causes no write, and every wrong ticket gets the same error.
//   - Any other failure is temporary, and tells the caller nothing about the cluster.
//   - A call never reaches [Service.Signal], which also answers questions and decides.

// CreateCallback returns a new ticket for a step of a held task. It writes nothing.
func (s *Service) CreateCallback(ctx context.Context, id string, r api.CallbackRequest) (api.Callback, error) {
	claim, err := s.Claim(ctx, id, r.AgentID, r.Epoch)
	if err != nil {
		return api.Callback{}, err
	}
	if e := checkName(r.Name, api.MaxCallbackNameBytes); e != nil {
		return api.Callback{}, e
	}
	if err := s.RequireFormat(ctx, ledger.Format9, "a callback"); err != nil {
		return api.Callback{}, err
	}
	ticket := newCallbackTicket(claim.ID, r.Name)
	return api.Callback{Ticket: ticket.text, Signal: api.CallbackSignal(r.Name, ticket.text)}, nil
}

// VerifiedCallback is a ticket that its task has saved.
type VerifiedCallback struct {
	ticket callbackTicket
	first  uint32 // of the ticket's step
}

// VerifyCallback compares a ticket with the saved one. client is the host that has sent it.
func (s *Service) VerifyCallback(ctx context.Context, text, client string) (VerifiedCallback, error) {
	ticket, wellFormed := parseCallbackTicket(text)
	if wellFormed {
		if verified, ok := s.verifyLocally(ticket); ok {
			return verified, nil
		}
	}
	release, ok := s.ticketChecks.acquire(ctx, client)
	if !ok {
		return VerifiedCallback{}, problem.CallbackBusy.Errorf("too many tickets from this address are waiting to be verified")
	}
	defer release()
	var err error = problem.NoCallback()
	if wellFormed {
		var verified VerifiedCallback
		if verified, err = s.verifyOnLeader(ctx, ticket); err == nil {
			return verified, nil
		}
	}
	route.Sleep(ctx, wrongTicketDelay)
	return VerifiedCallback{}, err
}

func (s *Service) verifyLocally(ticket callbackTicket) (VerifiedCallback, bool) {
	if !s.hasShardOf(ticket.task) {
		return VerifiedCallback{}, false
	}
	m := s.TaskShard(ticket.task.Shard())
	if m == nil {
		return VerifiedCallback{}, false
	}
	found, err := readReplica(m, new(ticket.savedStep()))
	if err != nil {
		return VerifiedCallback{}, false
	}
	return ticket.match(&found)
}

func (s *Service) verifyOnLeader(ctx context.Context, ticket callbackTicket) (VerifiedCallback, error) {
	if !s.hasShardOf(ticket.task) { // the cluster may have grown
		if err := s.WaitCaughtUp(ctx, spec.ControlShard); err != nil {
			return VerifiedCallback{}, s.callbackUnavailable(err)
		}
		if !s.hasShardOf(ticket.task) {
			return VerifiedCallback{}, problem.NoCallback()
		}
	}
	found, err := route.QueryLeader(ctx, s.Router, ticket.task.Shard(), route.MethodSteps, ticket.savedStep(), s.readHere)
	if err != nil && !isGone(err) {
		return VerifiedCallback{}, s.callbackUnavailable(err)
	}
	verified, ok := ticket.match(&found)
	if !ok {
		return VerifiedCallback{}, problem.NoCallback()
	}
	return verified, nil
}

func (s *Service) hasShardOf(id ledger.TaskID) bool {
	_, err := s.Limits.TaskID(id.String())
	return err == nil
}

// savedStep returns the request for the step that must hold the ticket.
func (t callbackTicket) savedStep() readRequest {
	return readRequest{ID: t.task, Names: []string{t.name + task.CallbackSuffix}}
}

// match reports whether the response to savedStep holds the ticket.
func (t callbackTicket) match(found *readResponse) (VerifiedCallback, bool) {
	if len(found.Steps) != 1 || found.Steps[0].Kind != api.StepValue {
		return VerifiedCallback{}, false
	}
	var saved struct {
		Ticket string `json:"ticket"`
	}
	if json.Unmarshal(found.Steps[0].Value, &saved) != nil || subtle.ConstantTimeCompare([]byte(saved.Ticket), []byte(t.text)) != 1 {
		return VerifiedCallback{}, false
	}
	return VerifiedCallback{ticket: t, first: found.First[0]}, true
}

// DeliverCallback sends a JSON value as the signal of a callback, unless it has sent the same value before. The signal is
// durable if the error is nil.
func (s *Service) DeliverCallback(ctx context.Context, to VerifiedCallback, value []byte) error {
	id := to.ticket.task
	name := api.CallbackSignal(to.ticket.name, to.ticket.text)
	if len(value) > api.MaxCallbackBytes {
		return problem.BodyTooLarge("the body as JSON", api.MaxCallbackBytes)
	}
	if e := CheckValue(name, value); e != nil {
		return problem.InvalidCallback.Errorf("%s", e.Detail)
	}
	if err := s.RequireFormat(ctx, ledger.Format9, "a callback"); err != nil {
		return s.callbackUnavailable(err)
	}
	digest := sha256.Sum256(value)
	o, err := s.commit(ctx, id, &task.CallbackSignal{ID: id, Step: to.ticket.name + task.CallbackSuffix, First: to.first, Name: name,
		Key: hex.EncodeToString(digest[:]), Value: value})
	switch {
	case err == nil:
		return nil
	case o.Code == ledger.NotFound:
		return problem.NoCallback()
	case o.Code == ledger.MailboxFull, o.Code == ledger.TooManySteps:
		return problem.CallbackBusy.Errorf("%s", o.Detail)
	case o.Code == ledger.TaskFinished, o.Code == ledger.StepTooLarge:
		return err
	case o.Code == ledger.IsQuestion:
		return problem.InvalidCallback.Errorf("the signal's name is that of a question, which a callback cannot answer")
	case problem.From(err).Status == http.StatusTooManyRequests:
		return problem.CallbackBusy.Errorf("the task's fleet has reached a quota")
	}
	return s.callbackUnavailable(err)
}

// callbackUnavailable logs the cause of a temporary failure, which the caller may not see.
func (s *Service) callbackUnavailable(cause error) error {
	s.Cfg.Logger.Debug("callback failed", "layer", "L4", "error", cause)
	return problem.CallbackUnavailable.Errorf("the cluster cannot accept the call now")
}
