package task

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/quorate/quorate/ledger/internal/ledgertest"
	"github.com/quorate/quorate/ledger/shard"
)

// loanWorld has tasks with one-letter names, which lock one name.
type loanWorld struct {
	t     *testing.T
	tasks *Tasks
	cold  *ledgertest.MemCold
	index uint64
	ids   map[byte]shard.TaskID // of each task's latest reservation
}

func newLoanWorld(t *testing.T) *loanWorld {
	w := &loanWorld{t: t, cold: ledgertest.NewMemCold(), ids: map[byte]shard.TaskID{}}
	w.tasks, _ = newTestTasks(t, 1, w.cold)
	w.do(&shard.Format{Version: shard.Format6})
	return w
}

func (w *loanWorld) do(c shard.Command) shard.Outcome {
	w.t.Helper()
	w.index++
	o, _ := w.tasks.Apply(shard.At{Index: w.index, Term: 1, TimeMillis: 1000}, c.Append(nil), nil)
	checkReservations(w.t, &w.tasks.booked, w.tasks.now)
	return o
}

func loanTask(name byte) shard.TaskID { return shard.NewTaskID(2, 1, uint64(name)) }

func (w *loanWorld) request(task byte, block string, shared bool) shard.Outcome {
	o := w.do(&Reserve{Reservation: Reservation{ID: shard.NewTaskID(1, 1000, w.index), Fleet: "f", Things: []Thing{{"x", "x"}}, Agent: "w",
		Task: loanTask(task), Block: block, Shared: shared, Millis: 1000}})
	w.ids[task] = o.ID
	return o
}

func (w *loanWorld) restart() {
	puts, deletes, meta := w.tasks.Freeze()
	w.cold.Write(puts, deletes)
	w.tasks.Thaw()
	restored, _ := newTestTasks(w.t, 1, w.cold)
	if err := restored.Restore(meta); err != nil {
		w.t.Fatal(err)
	}
	if got, want := fmt.Sprint(listed(restored)), fmt.Sprint(listed(w.tasks)); got != want || restored.Digest() != w.tasks.Digest() {
		w.t.Fatalf("restored: %s\nwant: %s", got, want)
	}
	w.tasks = restored
}

// act applies +a (request), *a (shared request), -a (release), a>bc (lend) or a?bc (lend, as of before the last command).
func (w *loanWorld) act(action string) {
	switch action[0] {
	case '+', '*':
		w.request(action[1], "block", action[0] == '*')
	case '-':
		w.do(&Unreserve{IDs: []shard.TaskID{w.ids[action[1]]}})
	default:
		c := &LendReservation{ID: w.ids[action[0]], AsOf: w.index}
		if action[1] == '?' {
			c.AsOf--
		}
		for _, name := range []byte(action[2:]) {
			c.Tasks = append(c.Tasks, loanTask(name))
		}
		w.do(c)
	}
}

func (w *loanWorld) users() (names string, highest uint64) {
	for name := byte('a'); name <= 'z'; name++ {
		if x, _ := w.tasks.Reservation(w.ids[name]); x.Usable() {
			names += string(name)
			highest = max(highest, x.Epoch)
		}
	}
	return names, highest
}

// After each action comes the list of tasks that may use the lock.
func TestLoans(t *testing.T) {
	for name, script := range map[string]string{
		"a child passes the queue":             "+p=p +o=p +c=p p>c=c -c=p +p=p -p=o",
		"siblings exclude each other":          "+p=p +a=p +o=p +b=p p>ab=a -a=b -b=p -p=o",
		"an offer stands until a replay":       "+p=p p>c=p +c=c -c=p +c=c -c=p +p=p +c=p -p=c",
		"a replay waits for the borrowers":     "+p=p +a=p +b=p p>ab=a +p=a -a=b +a=b -b=p -p=a",
		"a late offer":                         "+p=p +c=p +p=p p?c=p -p=c",
		"a borrower outlasts its lender":       "+p=p +o=p +a=p +b=p p>ab=a -p=a -a=o -o=b",
		"a borrower lends":                     "+p=p +o=p +c=p +s=p p>cs=c +g=c +p=c c>g=g -g=c +c=c -c=s -s=p -p=o",
		"a grandchild outlasts its lender":     "+p=p +c=p p>c=c +g=c c>g=g -c=g +p=g -g=p",
		"a reader passes a queued writer":      "*p=p +o=p *c=p p>c=c -c=p -p=o",
		"a writer waits for other readers":     "*p=p *r=pr +o=pr *s=pr +c=pr p>c=pr -r=c -c=p -p=o",
		"a replay revokes the loan of a queue": "*p=p *r=pr +c=pr p>c=pr *p=pr -r=p -p=c",
	} {
		w := newLoanWorld(t)
		var before string
		var fence uint64
		for step := range strings.FieldsSeq(script) {
			action, want, _ := strings.Cut(step, "=")
			w.act(action)
			w.restart()
			got, epoch := w.users()
			if got != want {
				t.Fatalf("%s: after %s, the lock is used by %q, want %q", name, action, got, want)
			}
			if !strings.Contains(before, got) && epoch <= fence {
				t.Errorf("%s: after %s, the epoch is %d, want more than %d", name, action, epoch, fence)
			}
			before = got
			fence = max(fence, epoch)
		}
	}
}

// A task that has been told that it holds the lock keeps it to itself until it releases or lends it.
func TestLoansKeepMutualExclusion(tt *testing.T) {
	rapid.Check(tt, func(t *rapid.T) {
		w := newLoanWorld(tt)
		inside := map[shard.TaskID]bool{}
		for range 60 {
			all := listed(w.tasks)
			task := byte(rapid.IntRange('a', 'e').Draw(t, "task"))
			x := rapid.SampledFrom(append(all, Reservation{})).Draw(t, "reservation")
			switch rapid.IntRange(0, 4).Draw(t, "action") {
			case 0:
				w.do(&Unreserve{IDs: []shard.TaskID{x.ID}})
				delete(inside, x.ID)
			case 1:
				if x.Task != loanTask(task) {
					w.do(&LendReservation{ID: x.ID, AsOf: w.index, Tasks: []shard.TaskID{loanTask(task)}})
					delete(inside, x.ID)
				}
			default:
				o := w.request(task, rapid.SampledFrom([]string{"1", "2"}).Draw(t, "block"), rapid.IntRange(0, 3).Draw(t, "mode") == 0)
				inside[o.ID] = o.Code == shard.OK
			}
			all = listed(w.tasks)
			for _, a := range all {
				clashes := func(b Reservation) bool { return b.Usable() && b.Task != a.Task && !(a.Shared && b.Shared) }
				if inside[a.ID] && !a.Usable() || a.Usable() && slices.ContainsFunc(all, clashes) {
					t.Fatalf("%s does not have the lock to itself: %+v", a.Text(), all)
				}
			}
		}
		w.restart()
	})
}

func TestAwaitedCalls(t *testing.T) {
	w := newOutageWorld(t, 1)
	parent := w.submit(DefaultRetryPolicy())
	items := []shard.TaskID{w.call(parent, "all/0", DefaultRetryPolicy()), w.call(parent, "all/1", DefaultRetryPolicy())}
	w.call(parent, "started", DefaultRetryPolicy())
	w.save(parent, NewStep{Name: "apart", Kind: StepChild, Detached: true, Task: w.newTask(2, DefaultRetryPolicy()).Append(nil)})
	w.do(parent, &Suspend{Claim: w.claim(parent), Names: []string{"all/0", "all/1", "apart"}, Need: 3})
	want := []AwaitedCall{{First: w.step(parent, "all/0").First, Children: items}, {First: w.step(parent, "apart").First}}
	if got, err := w.shards[1].AwaitedCalls(parent); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, %v, want %v", got, err, want)
	}
}

func TestChildInABlockWaitsOutAnOutage(t *testing.T) {
	for marks, want := range map[string]int{"+a": OutageRetries, "+a +b +a -b": OutageRetries, "+a +a -a": 3, "+a continue": 3} {
		w := newOutageWorld(t, 1)
		parent := w.submit(DefaultRetryPolicy())
		child := w.call(parent, "part", DefaultRetryPolicy())
		for mark := range strings.FieldsSeq(marks) {
			if mark == "continue" {
				w.do(child, &Continue{Claim: w.claim(child), Input: []byte("1")})
			} else {
				w.do(child, &MarkBlock{ID: child, Block: mark[1:], Left: mark[0] == '-'})
			}
		}
		w.save(child, stepValueNamed("read"))
		w.fail(child, true)
		w.checkpoint(child.Shard())
		if got := 1 + w.exhaust(child); got != want || w.step(parent, "part").Retryable != (want == 3) {
			t.Errorf("%s: got %d retries and the step %+v, want %d retries", marks, got, w.step(parent, "part"), want)
		}
		w.replay()
	}
}

func TestChildThatHasLostALockIsNotResumed(t *testing.T) {
	for _, delay := range []int64{0, 2 * resumeWithinMillis} {
		w := newOutageWorld(t, 1)
		parent := w.submit(DefaultRetryPolicy())
		child := w.call(parent, "part", DefaultRetryPolicy())
		w.save(child, stepValueNamed("read"))
		w.exhaust(child)
		w.fail(parent, true, "part")
		w.do(child, &LoseLock{ID: child})
		w.now += delay
		w.callAgain(parent, "part", child)
		if s := w.step(parent, "part"); w.get(child).State != shard.StateFailed || s.State != StepFailed || s.Retryable {
			t.Errorf("after %d ms: the child is %s and its step is %+v, want a final failure", delay, w.get(child).State, s)
		}
		w.replay()
	}
}
