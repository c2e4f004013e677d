package durable

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/node/api"
)

// Limit is an option of a declaration. It limits how many of its tasks run at once and how often they
// start, across all workers. The limit is named like the capability. It is stored when a worker starts,
// and before the first task is submitted.
type Limit struct {
	// Key is the JSON field of the input that groups tasks, such as "customer". Its value is a string or a number.
	Key string
	// KeyFunc replaces Key. It gets the input, which has the declaration's type.
	KeyFunc func(input any) string

	Running   int    // tasks at once, in total
	Each      int    // tasks at once for each key
	Rate      string // starts, such as "10/m" or "100/6h": for each key if there is one, otherwise in total
	TotalRate string // starts in total, with the same period as Rate

	Unfinished bool // a started task counts towards Running and Each until it finishes, also while it waits
}

// declaredLimit is the limit of one declaration.
type declaredLimit struct {
	Limit
	fields api.Limit
	stored sync.Map    // the fleets in which it exists
	warned atomic.Bool // about KeyFunc
}

func (l Limit) apply(s *settings) error {
	if s.use&forDeclaration == 0 {
		return errors.New("a limit applies only to a declaration")
	}
	keyed := l.Key != "" || l.KeyFunc != nil
	rate, period, err := parseRate(l.Rate)
	total, totalPeriod, totalErr := parseRate(l.TotalRate)
	switch {
	case err != nil || totalErr != nil:
		return errors.Join(err, totalErr)
	case l.Running < 0 || l.Each < 0:
		return fmt.Errorf("the limit has Running %d and Each %d; neither may be negative", l.Running, l.Each)
	case l.Running == 0 && l.Each == 0 && rate == 0 && total == 0:
		return errors.New("the limit is empty; set Running, Each, Rate or TotalRate")
	case l.Unfinished && l.Running+l.Each == 0:
		return errors.New("the limit has Unfinished, which needs Running or Each")
	case l.Key != "" && l.KeyFunc != nil:
		return errors.New("the limit has both Key and KeyFunc; set one of them")
	case !keyed && l.Each > 0:
		return errors.New("the limit has Each but no key; set Key, or use Running")
	case !keyed && rate > 0 && total > 0:
		return errors.New("without a key, Rate and TotalRate mean the same; set one of them")
	case rate > 0 && total > 0 && period != totalPeriod:
		return fmt.Errorf("the rates %q and %q must have the same period", l.Rate, l.TotalRate)
	case !keyed:
		rate, total = 0, rate+total
	}
	s.limit = &declaredLimit{Limit: l, fields: api.Limit{Name: s.spec.Action + ":" + s.spec.Target,
		Running: l.Running, RunningEach: l.Each, Starts: total, StartsEach: rate, PerSeconds: max(period, totalPeriod), Unfinished: l.Unfinished}}
	return nil
}

var (
	ratePattern = regexp.MustCompile(`^([1-9]\d{0,8})/(\d{1,9}(?:\.\d{1,9})?)?(ms|s|m|h|d)$`)
	rateUnits   = map[string]time.Duration{"ms": time.Millisecond, "s": time.Second, "m": time.Minute, "h": time.Hour, "d": 24 * time.Hour}
)

// parseRate parses "10/m" or "10/30s". It returns zeros for an empty text.
func parseRate(text string) (starts int, perSeconds float64, err error) {
	if text == "" {
		return 0, 0, nil
	}
	if m := ratePattern.FindStringSubmatch(text); m != nil {
		starts, _ = strconv.Atoi(m[1]) // the pattern admits only numbers
		units := 1.0
		if m[2] != "" {
			units, _ = strconv.ParseFloat(m[2], 64)
		}
		if units > 0 {
			return starts, units * rateUnits[m[3]].Seconds(), nil
		}
	}
	return 0, 0, fmt.Errorf(`%q is not a rate; use text such as "10/s", "10/m" or "100/6h"`, text)
}

// of returns the limit field of a task with the given input.
func (l *declaredLimit) of(input any, encoded json.RawMessage) (*api.TaskLimit, error) {
	use := &api.TaskLimit{Name: l.fields.Name}
	switch {
	case l.KeyFunc != nil:
		if use.Key = l.KeyFunc(input); use.Key == "" {
			return nil, fmt.Errorf("durable: %s: the limit's KeyFunc returned an empty key", use.Name)
		}
	case l.Key != "":
		var fields map[string]json.RawMessage
		var number json.Number
		_ = json.Unmarshal(encoded, &fields) // any other input lacks the field
		if json.Unmarshal(fields[l.Key], &use.Key) != nil && json.Unmarshal(fields[l.Key], &number) == nil {
			use.Key = number.String()
		}
		if use.Key == "" {
			return nil, fmt.Errorf("durable: %s: the input's JSON field %q is the limit's key, so it must be a non-empty string or a number", use.Name, l.Key)
		}
	}
	return use, nil
}

// putLimit stores the declaration's limit in a fleet, unless it has done so.
func (d *Declared[In, Out]) putLimit(ctx context.Context, fleet string) error {
	if d.limit == nil || Current(ctx).inTest() {
		return nil
	}
	if _, stored := d.limit.stored.Load(fleet); stored {
		return nil
	}
	in := d.limit.fields
	in.FleetID = fleet
	_, err := d.app.client.PutLimit(ctx, in)
	if err = d.app.tolerateForbidden("limit", in.Name, err); err == nil {
		d.limit.stored.Store(fleet, true)
	}
	return err
}

// tolerateForbidden logs that the token may not store a limit or a schedule. An admin may manage it instead.
func (app *App) tolerateForbidden(kind, name string, err error) error {
	if e := rejection(err); e != nil && e.Status == http.StatusForbidden {
		app.log.Warn("the declared "+kind+" was not stored", "layer", "L5", kind, name, "error", describe(e),
			"hint", "use a token with the role submitter, or have an admin run `quorate "+kind+" put`")
		return nil
	}
	if err != nil {
		return fmt.Errorf("durable: the %s of %s: %w", kind, name, err)
	}
	return nil
}
