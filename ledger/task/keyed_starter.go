package task

import "github.com/quorate/quorate/ledger/shard"

// RunMessage returns the message that started a run or, once that is settled, the first that the run holds. Rules and
// approvers judge it in place of the run's input. It is nil if there is none, as after a continuation. The caller
// must call [Step.Load].
func (t *Tasks) RunMessage(id shard.TaskID) (*Step, error) {
	e, err := t.peekEntry(id)
	if e == nil || err != nil || !e.keyed() {
		return nil, wrapCold(t.shard, err)
	}
	row, err := t.store.get(messageRow(prefixKeyMessage, e.steps.run.hash, e.steps.run.starter))
	if row != nil {
		m, err := decodeKeyMessage(row)
		return &Step{Value: m.Value}, wrapCold(t.shard, err)
	}
	for seq := e.steps.past().base; seq < e.steps.seq && err == nil; seq++ {
		var s *Step
		if s, err = t.stepRows.at(e, seq+1); s == nil {
			continue
		}
		if _, isMessage := s.messageID(); isMessage {
			t.stepRows.attach(id, s)
			return s, nil
		}
	}
	return nil, wrapCold(t.shard, err)
}
