package backup

import (
	"cmp"
	"io"

	"github.com/quorate/quorate/ledger/task"
)

// MaxDoubts limits the items that [Doubts] lists.
const MaxDoubts = 10_000

// Doubts lists the tasks whose state after a restore may differ from what happened.
type Doubts struct {
	Total int     `json:"total"`
	Tasks []Doubt `json:"tasks"`           // the first MaxDoubts
	Error string  `json:"error,omitempty"` // why the list may be wrong, such as rows of a newer release
}

// Doubt is one reason for which a task is in doubt.
type Doubt struct {
	TaskID     string `json:"task_id"`
	FleetID    string `json:"fleet_id"`
	Capability string `json:"capability"`
	State      string `json:"state"`  // before the restore
	Reason     string `json:"reason"` // as in task.InDoubt
	Missing    string `json:"missing_task_id,omitempty"`
}

// Consequence describes what happens to the task after a restore.
func (d Doubt) Consequence() string {
	return map[string]string{
		task.DoubtOpenEffect:     "may have run; verified before it runs, by its verifier or a person",
		task.DoubtEndedEffect:    "may have been retried; verified before a retry",
		task.DoubtLostChild:      "repeats the step of its lost child " + d.Missing,
		task.DoubtLostDependency: "fails without its lost dependency " + d.Missing,
	}[d.Reason]
}

// NewDoubts returns the result of a survey, during which err occurred unless it is nil.
func NewDoubts(s *task.Survey, err error) Doubts {
	all := s.InDoubt()
	d := Doubts{Total: len(all), Tasks: make([]Doubt, min(len(all), MaxDoubts))}
	for i, x := range all[:len(d.Tasks)] {
		d.Tasks[i] = Doubt{TaskID: x.ID.String(), FleetID: x.Fleet, Capability: x.Capability, State: x.State.String(), Reason: x.Reason}
		if !x.Missing.IsZero() {
			d.Tasks[i].Missing = x.Missing.String()
		}
	}
	if err != nil {
		d.Error = err.Error()
	}
	return d
}

// Inspection describes an intact backup.
type Inspection struct {
	Manifest
	InDoubt Doubts `json:"in_doubt"`
}

// Inspect is like [CheckReader], and also lists the tasks that a restore would put in doubt.
func Inspect(in io.Reader, name string) (Inspection, error) {
	r, err := newReader(in, name)
	if err != nil {
		return Inspection{}, err
	}
	survey := task.NewSurvey()
	var unreadable error
	m, err := r.check(func(key, value []byte) { unreadable = cmp.Or(unreadable, survey.Add(key, value)) })
	if err != nil {
		return Inspection{}, err
	}
	return Inspection{m, NewDoubts(survey, unreadable)}, nil
}
