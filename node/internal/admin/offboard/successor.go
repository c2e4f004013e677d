package offboard

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"

	"github.com/quorate/quorate/internal/stable"
	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/resource"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
)

// When a person leaves, the workers' tokens and schedules must go on, with somebody else responsible for them. The
// ledger's record of the writer also decides permissions and separation of duties, which a transfer must not change:
// a token's creator has seen its secret, and the successor has not. A transfer therefore leaves that record alone.
// It stores one succession for each writer, which this package applies whenever it reads owners.

const successionKind = "succession"

// succession names the owner of everything that one token has written. It may only gain fields.
type succession struct {
	From  string `json:"from"` // for the audit log
	Name  string `json:"name"`
	Token string `json:"token_id"`
	Fleet string `json:"fleet_id,omitempty"`
}

// object is a stored object whose Writer is its present owner.
type object struct {
	control.OwnedObject
	succession string // the name of the resource that transfers it
}

// objectsOf returns all stored objects with their present owners.
func objectsOf(c *control.Control) (list []object) {
	for _, x := range c.Objects() {
		if x.Kind() == successionKind {
			continue
		}
		name := fmt.Sprintf("%.16x", sha256.Sum256(stable.Appendf(nil, "%q %q %q", x.Writer.Name, writersFleet(&x), x.Writer.Token)))
		var to succession
		if stored := c.Resource(control.ResourceID{Kind: successionKind, Name: name}); stored != nil && json.Unmarshal(stored.JSON, &to) == nil {
			x.Writer = ledger.Principal{Name: to.Name, Token: to.Token, Fleet: to.Fleet, Level: x.Writer.Level}
		}
		list = append(list, object{x, name})
	}
	return list
}

// objects is like objectsOf, reflects every acknowledged change, and also returns the tokens.
func (s *Service) objects(ctx context.Context) (all []object, tokens []control.Token, err error) {
	if err := s.r.AwaitControl(ctx); err != nil {
		return nil, nil, err
	}
	s.r.Control.View(func(c *control.Control) {
		all = objectsOf(c)
		tokens = c.Tokens()
	})
	return all, tokens, nil
}

func tokenID(t *control.Token) string { return fmt.Sprintf("%x", t.Hash[:8]) }

// transfer gives a person's objects and questions to the successor. The tokens among them keep their own objects.
func (s *Service) transfer(ctx context.Context, who *api.OffboardRequest) (api.Leftovers, error) {
	out := api.Leftovers{Objects: []api.StoredObject{}, Successor: who.Successor}
	if who.End || who.Successor == who.Name {
		return out, problem.BadParameter.Errorf("a successor must be another person, and excludes end").WithHint("either transfer the objects or end them")
	}
	all, tokens, err := s.objects(ctx)
	if err != nil {
		return out, err
	}
	to, err := s.successorOf(ctx, who, tokens)
	if err != nil {
		return out, err
	}
	if out.Questions, err = s.questionsTo(ctx, who, nil); err != nil {
		return out, err
	}
	shared := route.KeepingOwner(ctx) // whoever offboards the successor replaces the succession
	if err := s.deleteUnusedSuccessions(shared); err != nil {
		return out, err
	}
	own, _ := groupByOwner(all, tokens, who)
	stored := map[string]bool{}
	for _, x := range own {
		if !stored[x.succession] {
			if _, err := s.successions.Put(shared, resource.Write[succession]{Name: x.succession, Expect: resource.Any, Value: to}); err != nil {
				return out, err
			}
			stored[x.succession] = true
		}
		x.Writer = ledger.Principal{Name: to.Name, Token: to.Token, Fleet: to.Fleet}
		out.Objects = append(out.Objects, s.render(&x.OwnedObject))
	}
	s.r.Propagate(ctx)
	return out, s.readdress(ctx, out.Questions, who.Successor)
}

// successorOf finds the successor's token in the person's fleet, or else in the caller's.
func (s *Service) successorOf(ctx context.Context, who *api.OffboardRequest, tokens []control.Token) (succession, error) {
	for _, fleet := range []string{who.FleetID, api.CallerOf(ctx).Fleet} {
		for _, t := range tokens {
			valid := t.EndMillis == 0 || t.EndMillis > s.r.LedgerMillis()
			if valid && t.Name == who.Successor && t.Fleet == fleet {
				return succession{who.Name, t.Name, tokenID(&t), t.Fleet}, nil
			}
		}
	}
	return succession{}, problem.BadParameter.Errorf("successor %.80q has no valid token for the fleet of %.80q", who.Successor, who.Name).
		WithHint("choose a name from quorate token list, or create the token first")
}

// deleteUnusedSuccessions deletes the successions whose objects were all deleted or written again.
func (s *Service) deleteUnusedSuccessions(ctx context.Context) error {
	var unused []*control.Resource
	s.r.Control.View(func(c *control.Control) {
		used := map[string]bool{}
		for _, x := range objectsOf(c) {
			used[x.succession] = true
		}
		unused = slices.DeleteFunc(c.Resources(successionKind), func(x *control.Resource) bool { return used[x.Name] })
	})
	for _, x := range unused {
		if err := s.successions.Delete(ctx, "", x.Name, x.Revision); err != nil && problem.From(err).Status != http.StatusNotFound {
			return err
		}
	}
	return nil
}
