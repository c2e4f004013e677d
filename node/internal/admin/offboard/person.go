package offboard

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/advice"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
)

// activeKinds go on acting for their owner. Offboarding keeps the other kinds, which restrict a fleet or are shared by it.
var activeKinds = []string{"token", control.ScheduleResource, "webhook", "remote_agent"}

func offboard(t *ops.Table, ctx context.Context, in api.OffboardRequest) (out api.Leftovers, _ error) {
	if in.Name == "" {
		return out, problem.BadParameter.Errorf("name is missing").WithHint("give the name of the person's token")
	}
	s, err := ops.Service[*Service](t)
	if err != nil {
		return out, err
	}
	if in.Successor != "" {
		return s.transfer(ctx, &in)
	}
	if out.Objects, err = s.leftBy(ctx, &in); err != nil {
		return out, err
	}
	if out.Questions, err = s.questionsTo(ctx, &in, out.Objects); err != nil || !in.End {
		return out, err
	}
	caller := api.CallerOf(ctx)
	for i := range out.Objects {
		if x := &out.Objects[i]; slices.Contains(activeKinds, x.Kind) {
			if err := remove(ctx, t, x); err != nil && problem.From(err).Status != http.StatusForbidden {
				return out, err
			}
		}
	}
	return out, s.readdress(ctx, out.Questions, cmp.Or(in.To, caller.Name))
}

func (s *Service) readdress(ctx context.Context, questions []api.OpenQuestion, to string) error {
	for i := range questions {
		q := &questions[i]
		q.To = to
		if _, err := s.steps.Readdress(ctx, q.TaskID, api.ReaddressRequest{Name: q.Name, To: to}); err != nil {
			return err
		}
	}
	return nil
}

// groupByOwner returns a person's objects, including those of revoked tokens that descend from the person's. It
// returns the other objects by their owner's token ID.
func groupByOwner(all []object, tokens []control.Token, who *api.OffboardRequest) (own []*object, byToken map[string][]*object) {
	exists, idByName := map[string]bool{}, map[string]string{}
	for _, t := range tokens {
		exists[tokenID(&t)] = true
		if t.Fleet == who.FleetID {
			idByName[t.Name] = tokenID(&t)
		}
	}
	byToken = map[string][]*object{}
	for i := range all {
		x, w := &all[i], &all[i].Writer
		sameFleet := writersFleet(&x.OwnedObject) == who.FleetID
		orphaned := sameFleet && !exists[w.Token] && slices.Contains(w.Creators, who.Name)
		switch rotated := idByName[w.Name]; {
		case who.FleetID != "" && x.Fleet != who.FleetID:
		case sameFleet && w.Name == who.Name, orphaned && rotated == "":
			own = append(own, x)
		case orphaned:
			byToken[rotated] = append(byToken[rotated], x)
		default:
			byToken[w.Token] = append(byToken[w.Token], x)
		}
	}
	return own, byToken
}

// leftBy returns the objects of a person and of the tokens that descend from that person's, except the caller's token.
func (s *Service) leftBy(ctx context.Context, who *api.OffboardRequest) ([]api.StoredObject, error) {
	all, tokens, err := s.objects(ctx)
	found, byToken := groupByOwner(all, tokens, who)
	list := []api.StoredObject{}
	for ; len(found) > 0; found = found[1:] {
		x := found[0]
		if x.Kind() == "token" {
			if x.Name == api.CallerOf(ctx).Token {
				continue
			}
			found = append(found, byToken[x.Name]...)
		}
		list = append(list, s.render(&x.OwnedObject))
	}
	slices.Reverse(list) // a token is deleted after its objects, so that a repeated request still finds them
	return list, err
}

// writersFleet returns the fleet of an object's writer. Where that was not recorded, it assumes the object's.
func writersFleet(x *control.OwnedObject) string {
	if x.Writer.Token == "" && x.Level != ledger.LevelPlatform && x.Writer.Level != ledger.LevelPlatform {
		return x.Fleet
	}
	return x.Writer.Fleet
}

// questionsTo returns the open questions to a person, and to the tokens among the given objects.
func (s *Service) questionsTo(ctx context.Context, who *api.OffboardRequest, left []api.StoredObject) ([]api.OpenQuestion, error) {
	list := []api.OpenQuestion{}
	unrelated := func(q api.OpenQuestion) bool {
		return !ledger.SameActor(q.To, who.Name) && !slices.ContainsFunc(left, func(x api.StoredObject) bool {
			return x.Kind == "token" && ledger.SameActor(q.To, x.Name) && cmp.Or(x.FleetID, q.FleetID) == q.FleetID
		})
	}
	for f := (api.QuestionFilter{FleetID: who.FleetID, Limit: api.MaxPage}); ; {
		page, err := s.steps.Questions(ctx, f)
		list = append(list, slices.DeleteFunc(page.Questions, unrelated)...)
		if f.Cursor = page.NextCursor; err != nil || f.Cursor == "" {
			return list, err
		}
	}
}

// Check reports the pauses, and the objects that go on acting for people who have no token any more. A token from a cluster
// administrator stands for its bearer, so it does not count.
func (s *Service) Check(ctx context.Context, add route.AddCheck) {
	if pauses := s.fleets.LocalPauses(ctx); len(pauses) > 0 && pauses[0].Cluster {
		add(route.LayerGovernance, "pauses", route.CheckWarn, "unless this is a drill, stop the original cluster and run quorate resume", "%s", pauses[0].Describe())
	} else if len(pauses) > 0 {
		add(route.LayerGovernance, "pauses", route.CheckWarn, "list them with quorate pause --list, and end this one with "+advice.Resume(&pauses[0]), "%d in effect; %s", len(pauses), pauses[0].Describe())
	}
	caller, left := api.CallerOf(ctx), map[string][]string{}
	var example ledger.Principal // advice names a revoked token, because another fleet may use its name
	s.r.Control.View(func(c *control.Control) {
		present := map[[2]string]bool{}
		for _, t := range c.Tokens() {
			present[[2]string{t.Name, t.Fleet}] = true
		}
		for _, x := range objectsOf(c) {
			w := x.Writer
			acts := slices.Contains(activeKinds, x.Kind()) && (x.Kind() != "token" || w.Level < ledger.LevelPlatform)
			if acts && w.Token != "" && !present[[2]string{w.Name, w.Fleet}] && caller.Sees(x.Fleet) {
				left[w.Name] = append(left[w.Name], x.Kind())
				example = w
			}
		}
	})
	var people []string
	for _, name := range slices.Sorted(maps.Keys(left)) {
		people = append(people, fmt.Sprintf("%s (%s)", name, strings.Join(slices.Compact(left[name]), ", ")))
	}
	if len(people) > 0 {
		hint := fmt.Sprintf("transfer those of %s with quorate token revoke %s --to NAME; they keep working", example.Name, example.Token)
		add(route.LayerGovernance, "offboarding", route.CheckWarn, hint, "people without a token have left objects behind: %s", strings.Join(people, "; "))
	}
}
