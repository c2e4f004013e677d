package steps

import (
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"regexp"
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// encodeQuestion validates a question and returns its stored form.
func (s *Service) encodeQuestion(r *api.StepRequest) ([]byte, *api.Error) {
	q := *r.Question
	if string(q.Schema) == "null" {
		q.Schema = nil
	}
	switch {
	case q.Text == "":
		return nil, invalid(r, "the question has no text")
	case len(q.Text) > maxQuestionText || len(q.Schema) > maxQuestionSchema:
		return nil, problem.StepTooLarge.Errorf("the text or the schema of question %.80q exceeds %d bytes", r.Name, maxQuestionText).
			WithHint("save the details as a step or a file, and refer to it in the question")
	case q.To != "" && spec.CheckBy(q.To) != nil:
		return nil, invalid(r, "the addressee %.80q is not a valid caller name", q.To)
	}
	if len(q.Schema) > 0 {
		why, _, e := s.quality.Validate(q.Schema, nil)
		if e != nil {
			return nil, e
		}
		if why != "" {
			return nil, invalid(r, "%s", why)
		}
	}
	b := binary.AppendUvarint(binary.AppendUvarint(nil, uint64(len(q.Text))), uint64(len(q.To)))
	return append(append(append(b, q.Text...), q.To...), q.Schema...), nil
}

// decodeQuestion decodes the output of encodeQuestion: the lengths of the text and the addressee, those two, and the
// schema. It returns nil if there is none.
func decodeQuestion(b []byte) *api.Question {
	var n [2]uint64
	for i := range n {
		width := 0
		if n[i], width = binary.Uvarint(b); width <= 0 || n[i] > uint64(len(b)) {
			return nil
		}
		b = b[width:]
	}
	if n[0]+n[1] > uint64(len(b)) {
		return nil
	}
	return &api.Question{Text: string(b[:n[0]]), To: string(b[n[0]:][:n[1]]), Schema: json.RawMessage(text.Within(b[n[0]+n[1]:]))}
}

// compareQuestions withholds the saved steps of a request if one is another question than the request asks.
func (s *Service) compareQuestions(ctx context.Context, c *task.SaveSteps, saved []api.Step, otherCode []bool) error {
	mark := &task.SaveSteps{Claim: c.Claim}
	newCode := c.Notes.Code != "" // the replica that returned saved may not have applied this request yet
	for i, n := range c.Steps {
		was := &saved[i]
		if n.Kind != task.StepQuestion || was.Question == nil || n.Fingerprint != "" && n.Fingerprint == was.Fingerprint {
			continue
		}
		q := decodeQuestion(n.Value)
		same, err := s.asksAgain(ctx, c.ID, was, q, otherCode[i] || newCode)
		switch {
		case err != nil:
			return err
		case !same:
			return problem.StepDiffers.Errorf("step %.80q asked %.200q, and now asks %.200q or another person", n.Name, was.Question.Text, q.Text).
				WithHint("ask the new question with `quorate task retry ID --from-step NAME` or under a new name; if both mean the same, compute the text in a step or pass an identity")
		case q.Text != was.Question.Text && !was.Mismatched:
			was.Mismatched, mark.Notes.Mismatched = true, append(mark.Notes.Mismatched, n.Name)
		}
	}
	if mark.Notes.Empty() || !s.protocol2() {
		return nil
	}
	_, err := s.commit(ctx, c.ID, mark)
	return err
}

// asksAgain reports whether q is the question of a saved step. In a loop, an access token must not vary, because it may be
// all that tells the items apart.
func (s *Service) asksAgain(ctx context.Context, id ledger.TaskID, was *api.Step, q *api.Question, otherCode bool) (bool, error) {
	old := was.Question
	switch {
	case q.To != old.To:
		return false, nil
	case sameQuestion(old.Text, q.Text, was.OpenedAt, otherCode):
		return true, nil
	case !sameQuestion(withoutAccessTokens(old.Text), withoutAccessTokens(q.Text), was.OpenedAt, otherCode):
		return false, nil
	}
	steps, err := s.Outline(ctx, id.String())
	name := nameCounter.ReplaceAllString(was.Name, "")
	repeats := func(x api.Step) bool { return x.Name != was.Name && nameCounter.ReplaceAllString(x.Name, "") == name }
	return !slices.ContainsFunc(steps, repeats), err
}

// nameCounter matches the parts of a step's name that count repetitions or items.
var nameCounter = regexp.MustCompile(`~?\d+`)

// questionsRequest asks a shard's leader for a page of open questions.
type questionsRequest struct {
	Shard  uint32   `json:"shard"`
	After  []byte   `json:"after,omitempty"` // a task ID and a step's number
	Fleet  string   `json:"fleet,omitempty"`
	To     string   `json:"to,omitempty"`
	Hidden []string `json:"hidden,omitempty"` // fleets to omit
	Limit  int      `json:"limit"`
}

type questionsResponse struct {
	Questions []api.OpenQuestion `json:"questions"`
	Last      []byte             `json:"last,omitempty"` // set if there may be more
}

// questionPageBytes is the size of texts and schemas at which a page ends early.
const questionPageBytes = 1 << 20

// Questions returns one page of the open questions, ordered by shard and task.
func (s *Service) Questions(ctx context.Context, f api.QuestionFilter) (api.QuestionPage, error) {
	page := api.QuestionPage{Questions: []api.OpenQuestion{}}
	limit, err := problem.PageLimit(f.Limit)
	if err != nil {
		return page, err
	}
	cur, err := problem.OpenCursor(s.CursorKey, "questions", f.Cursor)
	if err != nil || s.FormatOf(spec.ControlShard) < ledger.Format3 {
		return page, err
	}
	caller := api.CallerOf(ctx)
	for cur.Shard = max(cur.Shard, 1); cur.Shard < s.Shards(); cur.Shard++ {
		if len(page.Questions) >= limit {
			page.NextCursor = cur.Seal(s.CursorKey)
			break
		}
		q := questionsRequest{Shard: cur.Shard, After: cur.After, Fleet: f.FleetID, To: f.To, Hidden: caller.Hidden(), Limit: limit - len(page.Questions)}
		r, err := route.Read(ctx, s.Router, cur.Shard, route.MethodQuestions, q, s.questionsHere)
		if err != nil {
			return page, err
		}
		page.Questions = append(page.Questions, r.Questions...)
		if cur.After = r.Last; r.Last != nil {
			page.NextCursor = cur.Seal(s.CursorKey)
			break
		}
	}
	page.Questions = slices.DeleteFunc(page.Questions, func(q api.OpenQuestion) bool { return !caller.Sees(q.FleetID) })
	return page, nil
}

// questionsHere lists the open questions of one shard on its leader.
func (s *Service) questionsHere(ctx context.Context, q questionsRequest) (out questionsResponse, err error) {
	m, err := s.CurrentShard(ctx, q.Shard)
	if err != nil {
		return out, err
	}
	var after ledger.TaskID
	var seq uint32
	if len(q.After) == len(after)+4 {
		after, seq = ledger.TaskID(q.After), binary.BigEndian.Uint32(q.After[len(after):])
	}
	for more, size, now := true, 0, s.LedgerMillis(); more && ctx.Err() == nil; {
		var list []task.Question
		if m.View(func(t *task.Tasks) { list, after, seq, more, err = t.Questions(q.Fleet, after, seq) }); err != nil {
			return out, problem.Internal(err)
		}
		for _, x := range list {
			asked := decodeQuestion(x.Question)
			if asked != nil {
				asked.To = cmp.Or(x.By, asked.To) // see task.Readdress
			}
			if asked == nil || x.DueMillis != 0 && x.DueMillis <= now || slices.Contains(q.Hidden, x.Fleet) || q.To != "" && asked.To != "" && !ledger.SameActor(q.To, asked.To) {
				continue
			}
			out.Questions = append(out.Questions, api.OpenQuestion{TaskID: x.Task.String(), FleetID: x.Fleet, Action: x.Action, Target: x.Target,
				Name: x.Name, Question: *asked, AskedAt: spec.TimeOf(x.OpenMillis), DueAt: spec.TimePtr(x.DueMillis)})
			if size += len(x.Question); len(out.Questions) >= q.Limit || size >= questionPageBytes {
				out.Last = binary.BigEndian.AppendUint32(x.Task[:], x.Seq)
				return out, nil
			}
		}
	}
	return out, ctx.Err()
}
