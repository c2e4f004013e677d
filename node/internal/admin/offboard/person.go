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
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
)

// activeKinds go on acting for their owner. Offboarding keeps the other kinds, which restrict a fleet or are shared by it.
var activeKinds = []string{"token", ledger.ScheduleResource, "webhook", "remote_agent"}

func offboard(t *ops.Table, ctx context.Context, in api.OffboardRequest) (out api.Leftovers, _ error) {
	if in.Name == "" {
		return out, problem.BadParameter.Errorf("name is missing").WithHint("give the name of the person's token")
	}
	s, err := ops.Service[*Service](t)
	if err != nil {
		return out, err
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
	for i := range out.Questions {
		q := &out.Questions[i]
		q.To = cmp.Or(in.To, caller.Name)
		if _, err := s.steps.Readdress(ctx, q.TaskID, api.ReaddressRequest{Name: q.Name, To: q.To}); err != nil {
			return out, err
		}
	}
	return out, nil
}

// leftBy returns the objects of a person and of the tokens that descend from that person's, except the caller's token.
func (s *Service) leftBy(ctx context.Context, who *api.OffboardRequest) ([]api.StoredObject, error) {
	all, err := s.fleets.Objects(ctx)
	var found []*ledger.OwnedObject
	byToken := map[string][]*ledger.OwnedObject{}
	for i := range all {
		switch x, w := &all[i], &all[i].Writer; {
		case who.FleetID != "" && x.Fleet != who.FleetID:
		case x.Kind() == "token" && x.Name == api.CallerOf(ctx).Token:
		case (w.Name == who.Name || slices.Contains(w.Creators, who.Name)) && writersFleet(x) == who.FleetID:
			found = append(found, x)
		default:
			byToken[w.Token] = append(byToken[w.Token], x)
		}
	}
	list := []api.StoredObject{}
	for ; len(found) > 0; found = found[1:] {
		list = append(list, s.render(found[0]))
		if found[0].Kind() == "token" {
			found = append(found, byToken[found[0].Name]...)
		}
	}
	slices.Reverse(list) // a token is deleted after its objects, so that a repeated request still finds them
	return list, err
}

// writersFleet returns the fleet of an object's writer. Where that was not recorded, it assumes the object's.
func writersFleet(x *ledger.OwnedObject) string {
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
	if pauses := s.fleets.LocalPauses(ctx); len(pauses) > 0 {
		add(7, "pauses", "warn", "list them with quorate pause --list, and end one with quorate resume", "%d in effect; %s", len(pauses), pauses[0].Describe())
	}
	caller, left := api.CallerOf(ctx), map[string][]string{}
	s.r.Control.View(func(c *ledger.Control) {
		present := map[[2]string]bool{}
		for _, t := range c.Tokens() {
			present[[2]string{t.Name, t.Fleet}] = true
		}
		for _, x := range c.Objects() {
			w := x.Writer
			acts := slices.Contains(activeKinds, x.Kind()) && (x.Kind() != "token" || w.Level < ledger.LevelPlatform)
			if acts && w.Token != "" && !present[[2]string{w.Name, w.Fleet}] && caller.Sees(x.Fleet) {
				left[w.Name] = append(left[w.Name], x.Kind())
			}
		}
	})
	var people []string
	for _, name := range slices.Sorted(maps.Keys(left)) {
		people = append(people, fmt.Sprintf("%s (%s)", name, strings.Join(slices.Compact(left[name]), ", ")))
	}
	if len(people) > 0 {
		add(7, "offboarding", "warn", "list them with quorate token revoke NAME; then delete them with --end, or store them again to take them over",
			"people without a token have left objects behind: %s", strings.Join(people, "; "))
	}
}
