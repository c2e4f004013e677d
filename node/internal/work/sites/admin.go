package sites

import (
	"cmp"
	"context"
	"net/http"
	"regexp"
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/resource"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// validName admits the names that are safe as a fleet, in an agent ID and as a file.
var validName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,63}$`)

func checkName(name string) error {
	if !validName.MatchString(name) {
		return problem.InvalidSite.Errorf("the name %.80q must have 1 to 64 letters, digits, dots, hyphens and underscores, and start with a letter or digit", name)
	}
	return nil
}

// Add creates a site's closed fleet, token and record. With the token of an existing link file, the site may exist.
func (s *Service) Add(ctx context.Context, in api.NewSite) (api.SiteEnrolment, error) {
	var none api.SiteEnrolment
	if err := cmp.Or(checkName(in.Name), checkEndpoint(in.Endpoint)); err != nil {
		return none, err
	}
	if e := spec.CheckNames("request_id", in.RequestID); e != nil {
		return none, e
	}
	if err := s.r.RequireFormat(ctx, ledger.Format6, "a site"); err != nil {
		return none, err
	}
	x, err := s.current(ctx, in.Name)
	if err == nil && in.Token != "" {
		err = s.tokens.CheckImport(AgentOf(in.Name), in.Token)
	}
	switch {
	case err != nil:
		return none, err
	case x == nil:
		x = &stored{Fleet: in.Name, Name: in.Name, Revision: resource.Create, Value: record{RequestID: in.RequestID, AddedAt: spec.TimeOf(s.r.LedgerMillis())}}
	case in.Token != "" && !x.Value.AtSite:
		if err := s.checkPendingRoom(ctx, x, in.Token); err != nil {
			return none, err
		}
	case in.RequestID == "" || in.RequestID != x.Value.RequestID:
		return none, problem.SiteExists.Errorf("site %s exists", in.Name)
	}
	if err := s.declareFleet(ctx, &in); err != nil {
		return none, err
	}
	if in.Token != "" {
		return s.importToken(ctx, x, &in)
	}
	x.Value.Endpoint = in.Endpoint
	return s.replaceTokens(ctx, x)
}

// declareFleet creates a site's fleet, or extends the one that an earlier site has left.
func (s *Service) declareFleet(ctx context.Context, in *api.NewSite) error {
	f, err := s.fleets.Get(ctx, in.Name)
	switch {
	case in.Name == api.DefaultFleet:
		return problem.InvalidSite.Errorf("a site's fleet is closed, so it cannot be the default fleet; choose another name")
	case isMissing(err):
		f = api.Fleet{FleetID: in.Name, Closed: true}
	case err != nil:
		return err
	case !f.Closed:
		return problem.InvalidSite.Errorf("fleet %s exists and is open; choose another name, or run quorate fleet close %[1]s first", in.Name)
	}
	f.Pools = appendNew(f.Pools, in.Pools)
	f.PoolGrants = appendNew(f.PoolGrants, in.PoolGrants)
	f.AutoApprove = appendNew(f.AutoApprove, in.AutoApprove)
	_, err = s.fleets.Put(ctx, f)
	return err
}

func appendNew(list, more []string) []string {
	for _, name := range more {
		if !slices.Contains(list, name) {
			list = append(list, name)
		}
	}
	return list
}

func isMissing(err error) bool { return err != nil && problem.From(err).Status == http.StatusNotFound }

// Remove revokes a site's token, and deletes its agent and record. It releases the tasks that the site holds. The record
// is deleted last, so that the request can be repeated after a failure.
func (s *Service) Remove(ctx context.Context, name string) error {
	x, err := s.current(ctx, name)
	if err != nil {
		return err
	}
	if x == nil {
		return errNoSite(name)
	}
	if err := s.revoke(ctx, x.Value.tokenIDs()...); err != nil {
		return err
	}
	if err := s.endOf(x).giveUp(ctx); err != nil {
		return err
	}
	if err := s.fleets.PauseCopies(ctx, x.Fleet, name, nil); err != nil {
		return err
	}
	noSession := func(context.Context, string) error { return nil }
	if _, err := s.directory.Deregister(ctx, AgentOf(name), noSession); err != nil && !isMissing(err) {
		return err
	}
	if err := s.records.Delete(ctx, x.Fleet, name, resource.Any); err != nil {
		return err
	}
	s.r.Propagate(ctx)
	return nil
}

// CheckPurge returns an error if a fleet has a link that may have made copies. A purge would end the link before it could
// cancel them. Even a link that holds nothing may not have heard of a cancellation yet.
func (s *Service) CheckPurge(ctx context.Context, fleet string) error {
	all, err := s.records.List(ctx, fleet)
	for i := range all {
		x := &all[i]
		replaced := !x.Value.AtSite && len(x.Value.Outbound) > 0
		if hasConnected(&x.Value) || replaced {
			e := problem.FleetInUse(fleet, nil)
			e.Detail = "fleet " + fleet + " cannot be purged yet; it has the link of site " + x.Name + ", and copies of its tasks could still run in the other cluster"
			return e.WithHint("while the link is online, run quorate task cancel --fleet %s --yes, and wait until the copies are cancelled; then run quorate site remove %s, and purge again", fleet, x.Name)
		}
	}
	return err
}

// giveUp releases a link's tasks, after which an effect needs a verification. It cancels the carriers that have no open copy.
// The others stay, because the uploads that have arrived must still run.
func (e *end) giveUp(ctx context.Context) error {
	const reason = "its site was removed"
	carriers, err := e.openCarriers(ctx)
	if err != nil {
		return err
	}
	results := forEach(carriers, func(c *carrier) api.LinkResult {
		if id, err := e.openCopyOf(ctx, c.CarrierID); err != nil || id != "" {
			return failure(err)
		}
		return failure(e.cancel(ctx, c.CarrierID, reason))
	})
	held, err := e.compareHeld(ctx, 0)
	if err != nil {
		return err
	}
	for _, h := range held.Unknown {
		held.Running = append(held.Running, api.Held{TaskID: h.TaskID, Epoch: h.Epoch})
	}
	for batch := range slices.Chunk(held.Running, api.MaxBatch) {
		reports := make([]api.CopyReport, len(batch))
		for i, h := range batch {
			reports[i] = api.CopyReport{Held: h, CopyOutcome: api.CopyOutcome{State: api.CopyLost, Error: reason}}
		}
		results = append(results, e.report(ctx, reports)...)
	}
	for _, r := range results {
		if r.Error != nil && r.Error.Retry != api.RetryNo { // otherwise the task has ended meanwhile
			return r.Error
		}
	}
	return nil
}

// cancel cancels a task, unless its state no longer allows that.
func (s *Service) cancel(ctx context.Context, id, reason string) error {
	_, err := s.tasks.Cancel(ctx, id, reason)
	if err != nil && problem.From(err).Code == ledger.BadState.String() {
		return nil
	}
	return err
}
