package crossing

import (
	"context"
	"fmt"
	"time"

	"github.com/quorate/quorate/chaos/internal/oracle"
	"github.com/quorate/quorate/chaos/internal/tally"
	"github.com/quorate/quorate/node/api"
)

// The rules of [Keys], and the default retentions that they check.
const (
	ruleKey       = "ordinary_key"
	ruleEffectKey = "effect_key"

	keyRetention       = 24 * time.Hour
	effectKeyRetention = 90 * 24 * time.Hour
)

// Keys checks that the idempotency keys of one cluster deduplicate until their retention ends. Only the outage of a
// site lasts long enough for that. It belongs to one goroutine.
type Keys struct {
	end    *End
	checks *tally.Tally
	tasks  []*keyedTask
	found  []oracle.Violation
}

type keyedTask struct {
	spec      api.TaskSpec
	id        string
	rule      string
	retention time.Duration
	endedAt   time.Time // a lower bound; zero while the task is open
}

// NewKeys returns a checker without keys.
func (e *End) NewKeys() *Keys {
	return &Keys{end: e, checks: tally.New("retention", ruleKey, ruleEffectKey)}
}

// Submit creates an ordinary task and an effect, which no worker takes and no link carries.
func (k *Keys) Submit(ctx context.Context) error {
	ordinary := &keyedTask{rule: ruleKey, retention: keyRetention}
	effect := &keyedTask{rule: ruleEffectKey, retention: effectKeyRetention, spec: api.TaskSpec{Guarantee: "exactly_once", Verify: []byte(`{"person":"*"}`)}}
	for _, t := range []*keyedTask{ordinary, effect} {
		t.spec.FleetID = k.end.Fleet
		t.spec.Action = "local"
		t.spec.Target = "key"
		t.spec.IdempotencyKey = fmt.Sprint("retained-", len(k.tasks))
		v, err := k.end.Client.Submit(ctx, t.spec)
		if err != nil {
			return err
		}
		t.id = v.TaskID
		k.tasks = append(k.tasks, t)
	}
	return nil
}

// Cancel ends the open tasks, which starts their retention.
func (k *Keys) Cancel(ctx context.Context) error {
	for _, t := range k.tasks {
		if !t.endedAt.IsZero() {
			continue
		}
		sent := time.Now()
		if _, err := k.end.Client.Cancel(ctx, t.id, ""); err != nil {
			return err
		}
		t.endedAt = sent
	}
	return nil
}

// Repeat submits each finished task again, unless its retention has ended.
func (k *Keys) Repeat(ctx context.Context) error {
	for _, t := range k.tasks {
		if t.endedAt.IsZero() || time.Since(t.endedAt) >= t.retention {
			continue
		}
		v, err := k.end.Client.Submit(ctx, t.spec)
		if err != nil {
			return err
		}
		k.checks.Checked(t.rule)
		if age := time.Since(t.endedAt); v.TaskID != t.id && age < t.retention {
			detail := fmt.Sprintf("its key created the task %s after %v, within a retention of %v", v.TaskID, age, t.retention)
			k.found = append(k.found, oracle.Violation{Rule: t.rule, Task: t.id, Detail: detail})
		}
	}
	return nil
}

// Check returns the violations so far.
func (k *Keys) Check() []oracle.Violation { return k.found }

// Checks returns how often each rule was checked, by full name.
func (k *Keys) Checks() map[string]int { return k.checks.Counts() }
