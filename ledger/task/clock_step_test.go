package task

import (
	"testing"

	"github.com/quorate/quorate/ledger/shard"
)

func TestClockStepLoadsOnlyTheTasksThatItChanges(t *testing.T) {
	const sleep, skipped = 3_600_000, 600_000
	for name, wait := range map[string]func(*pagedTwin, shard.TaskID){
		"retry": func(p *pagedTwin, id shard.TaskID) {
			p.must(t, &Fail{ID: id, Agent: "w", Epoch: 1, Retryable: true})
		},
		"sleep": func(p *pagedTwin, id shard.TaskID) {
			by := Claim{ID: id, Agent: "w", Epoch: 1}
			p.must(t, &SaveSteps{Claim: by, Steps: []NewStep{{Name: "nap", Kind: StepSleep, Millis: sleep, Relative: true}}})
			p.must(t, &Suspend{by, []string{"nap"}, 1})
		},
	} {
		p, ids := pagedBacklog(t)
		for _, id := range ids[1:] {
			wait(p, id)
		}
		p = newPagedTwin(t, 1, p.rows, p.checkpoint())
		since := p.now + 1
		step := func() (reads int64) {
			before := p.rows.Gets.Load()
			p.must(t, &ClockStepSince{ToMillis: p.now + 1 + skipped, SinceMillis: since})
			return int64(p.rows.Gets.Load()-before) - 1 // without skippedTimeRow
		}
		if reads := step(); reads != 0 || p.cache.pagedIn != 0 {
			t.Errorf("%s, no recent wait: %d reads, %d tasks loaded; want none", name, reads, p.cache.pagedIn)
		}
		wait(p, ids[0])
		p.checkpoint()
		old, _, _ := p.Task(ids[0])
		reads := step()
		task, _, _ := p.Task(ids[0])
		if moved := task.NotBeforeMillis - old.NotBeforeMillis; reads > maxStubRun+2 || p.cache.pagedIn != 1 || moved != skipped {
			t.Errorf("%s, one recent wait: %d reads, %d tasks loaded, postponed by %d ms", name, reads, p.cache.pagedIn, moved)
		}
	}
}
