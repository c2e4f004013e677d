//go:build integration

package clustertest_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client/durable"
)

const lockedSteps = 8

// itemFunc does the work of one of the lockedSteps items.
type itemFunc func(ctx context.Context, item int) (bool, error)

func inStep(work itemFunc) itemFunc {
	return func(ctx context.Context, item int) (bool, error) {
		return durable.Step(ctx, fmt.Sprint("item", item), work, item)
	}
}

func inMap(work itemFunc) itemFunc {
	return func(ctx context.Context, item int) (bool, error) {
		_, err := durable.Map(ctx, "one", durable.Func(work), []int{item})
		return true, err
	}
}

func behindSemaphore(work itemFunc) itemFunc {
	slots := make(chan struct{}, 2)
	return func(ctx context.Context, item int) (bool, error) {
		slots <- struct{}{}
		defer func() { <-slots }()
		return work(ctx, item)
	}
}

// forAllItems works like an errgroup with a limit: the first error cancels the other items.
func forAllItems(ctx context.Context, limit int, work itemFunc) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	slots := make(chan struct{}, limit)
	var group sync.WaitGroup
	for item := range lockedSteps {
		slots <- struct{}{}
		group.Go(func() {
			defer func() { <-slots }()
			if _, err := work(ctx, item); err != nil {
				cancel(err)
			}
		})
	}
	group.Wait()
	return context.Cause(ctx)
}

// lockingPrograms call a tool for each item, at most two at once. None uses a sync.Mutex, because virtual time stands
// still while a goroutine waits for one.
var lockingPrograms = map[string]func(ctx context.Context, call itemFunc) error{
	"a semaphore in each step": func(ctx context.Context, call itemFunc) error {
		return forAllItems(ctx, lockedSteps, inStep(behindSemaphore(call)))
	},
	"a semaphore around each step": func(ctx context.Context, call itemFunc) error {
		return forAllItems(ctx, lockedSteps, behindSemaphore(inStep(call)))
	},
	"a semaphore in an enclosing step": func(ctx context.Context, call itemFunc) error {
		return forAllItems(ctx, lockedSteps, inStep(behindSemaphore(inStep(call))))
	},
	"a semaphore around a map in a step": func(ctx context.Context, call itemFunc) error {
		return forAllItems(ctx, lockedSteps, inStep(behindSemaphore(inMap(call))))
	},
	"a semaphore between three levels of steps": func(ctx context.Context, call itemFunc) error {
		_, err := durable.Do(ctx, "all", func(ctx context.Context) (bool, error) {
			return true, forAllItems(ctx, lockedSteps, inStep(behindSemaphore(inStep(call))))
		})
		return err
	},
	"a group with a limit": func(ctx context.Context, call itemFunc) error {
		return forAllItems(ctx, 2, inStep(call))
	},
	"a worker pool": func(ctx context.Context, call itemFunc) error {
		jobs := make(chan func())
		defer close(jobs)
		for range 2 {
			go func() {
				for job := range jobs {
					job()
				}
			}()
		}
		return forAllItems(ctx, lockedSteps, inStep(func(ctx context.Context, item int) (bool, error) {
			done := make(chan error)
			jobs <- func() {
				_, err := call(ctx, item)
				done <- err
			}
			return true, <-done
		}))
	},
}

// startLocking starts a worker whose program calls a tool with the amounts 500, 501 and so on. A call takes a second.
func (m *crm) startLocking(program func(context.Context, itemFunc) error, tool string) {
	worker := m.Nodes[0].ClientWith(m.token)
	p := durable.SharedProxy(worker, "crm")
	m.t.Cleanup(p.HTTPClient.CloseIdleConnections)
	session := m.connectWith(p.BaseURL, p.HTTPClient)
	m.t.Cleanup(func() { session.Close() })
	startDurable(m.t, worker, m.Go, func(ctx context.Context, _ any) (int, error) {
		return 0, program(ctx, func(ctx context.Context, item int) (bool, error) {
			result, err := session.CallTool(ctx, &mcp.CallToolParams{Name: tool, Arguments: map[string]int{"amount": 500 + item, "seconds": 1}})
			if err == nil && result.IsError {
				err = errors.New("the tool failed")
			}
			return true, err
		})
	})
}

// expectWaitAfter checks that a task soon gives up its worker, and how many tool calls the server has then received.
func (m *crm) expectWaitAfter(task string, calls int) {
	m.t.Helper()
	m.Advance(8 * time.Second)
	if got, state := m.receivedWith("tools/call"), m.Task(task).State; got != calls || state == "running" {
		m.t.Fatalf("the task is %s after %d tool calls, want it to wait after %d", state, got, calls)
	}
}

func (m *crm) expectEachItemOnce(task string) {
	m.t.Helper()
	m.AwaitState(task, "completed")
	for item := range lockedSteps {
		if got := m.receivedWith(fmt.Sprintf(`"amount":%d`, 500+item)); got != 1 {
			m.t.Errorf("item %d: got %d tool calls, want 1", item, got)
		}
	}
}

func (m *crm) advanceToNextMinute() {
	m.Advance(time.Until(time.Now().Truncate(time.Minute).Add(time.Minute + time.Second)))
}

func (m *crm) allowCalls(perMinute uint64) {
	m.t.Helper()
	m.ok(m.Admin.PutBudget(m.t.Context(), api.Budget{Name: "crm", Credential: "crm", Calls: perMinute}))
}

func TestGoStepsBehindALockOutlastABudget(t *testing.T) {
	for name, program := range lockingPrograms {
		t.Run(name, func(t *testing.T) {
			runCRM(t, newEra, func(t *testing.T, m *crm) {
				m.advanceToNextMinute()
				m.startLocking(program, "search")
				m.allowCalls(3)
				task := m.Submit(stepsTask)
				m.expectWaitAfter(task, 3)
				m.allowCalls(6)
				m.expectWaitAfter(task, 6)
				m.allowCalls(100)
				m.expectEachItemOnce(task)
			})
		})
	}
}

func TestGoStepsBehindALockOutlastAPauseAndApprovals(t *testing.T) {
	pause := api.Pause{FleetID: api.DefaultFleet, Capability: "crm:refund"}
	for _, name := range []string{"a semaphore in each step", "a semaphore in an enclosing step"} {
		t.Run(name, func(t *testing.T) {
			runCRM(t, newEra, func(t *testing.T, m *crm) {
				m.ok(m.Admin.PauseTasks(t.Context(), pause))
				m.startLocking(lockingPrograms[name], "refund")
				task := m.Submit(stepsTask)
				m.expectWaitAfter(task, 0)
				m.ok(m.Admin.ResumeTasks(t.Context(), pause))
				m.Advance(30 * time.Second)
				m.expectWaitAfter(task, 0)
				approver := m.ClientIn("", "sam", api.RoleAdmin)
				for _, request := range m.awaitActions("refund", slices.Repeat([]string{"awaiting_approval"}, lockedSteps)...) {
					m.ok(approver.Approve(t.Context(), request.TaskID, api.Judgement{}))
				}
				m.expectEachItemOnce(task)
			})
		})
	}
}

func TestGoLoopThatHandlesAToolWaitPaysForNothing(t *testing.T) {
	ask := func(ctx context.Context, _ int) (bool, error) {
		_, err := readingCall("models", "/v1/messages", `{"model":"m"}`)(ctx)
		return true, err
	}
	direct := func(work itemFunc) itemFunc { return work }
	for name, x := range map[string]struct{ tool, model func(itemFunc) itemFunc }{
		"no inner step":        {direct, direct},
		"a step for the tool":  {inStep, direct},
		"a step for the model": {direct, inStep},
		"a step for each":      {inStep, inStep},
	} {
		t.Run(name, func(t *testing.T) {
			runCRM(t, newEra, func(t *testing.T, m *crm) {
				var modelCalls atomic.Int32
				origin := m.NewHost().Serve(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
					modelCalls.Add(1)
					io.WriteString(w, "{}")
				}))
				m.ok(m.Admin.PutCredential(t.Context(), api.NewCredential{
					Name: "models", Origin: origin, Secret: upstreamSecret, While: api.WhileTask,
					Header: "X-Api-Key: @-", Allow: []string{"POST /v1/messages"},
				}))
				m.startLocking(func(ctx context.Context, call itemFunc) error {
					var other sync.WaitGroup // keeps the attempt alive while the loop goes on
					defer other.Wait()
					other.Go(func() { _, _ = durable.Do(ctx, "slow", sleepInSteps) })
					_, err := durable.Do(ctx, "agent", func(ctx context.Context) (bool, error) {
						for turn := range 3 {
							if _, err := x.tool(call)(ctx, 0); err == nil {
								break
							}
							_, _ = x.model(ask)(context.WithoutCancel(ctx), 1+turn) // tells the model of the error
						}
						return true, nil
					})
					return err
				}, "refund")
				task := m.Submit(stepsTask)
				m.expectWaitAfter(task, 0)
				m.approve(m.awaitActions("refund", "awaiting_approval")[0].TaskID)
				m.AwaitState(task, "completed")
				m.expectRuns("refund")
				if got := modelCalls.Load(); got != 0 {
					t.Errorf("got %d model calls, want none", got)
				}
			})
		})
	}
}

// The step "outer" is unwound while the handler's other steps keep the attempt alive.
func TestUnwoundStepIsSuspendedAndKeepsItsReservation(t *testing.T) {
	runCRM(t, newEra, func(t *testing.T, m *crm) {
		worker := m.Nodes[0].ClientWith(m.token)
		p := durable.SharedProxy(worker, "crm")
		defer p.HTTPClient.CloseIdleConnections()
		session := m.connectWith(p.BaseURL, p.HTTPClient)
		defer session.Close()
		outcomes := make(chan durable.Outcome, 2)
		observe := func(ctx context.Context, step durable.StepInfo, next durable.Next) {
			outcome := next(ctx)
			if step.Name == "outer" {
				outcomes <- outcome
			}
		}
		app, err := durable.New(durable.Config{Client: worker, Middleware: []durable.Middleware{{Step: observe}}})
		m.ok(app, err)
		refund := inStep(func(ctx context.Context, _ int) (bool, error) {
			_, err := session.CallTool(ctx, &mcp.CallToolParams{Name: "refund", Arguments: map[string]int{"amount": 500, "seconds": 1}})
			return true, err
		})
		durable.Task(app, "run:steps", func(ctx context.Context, _ any) (bool, error) {
			var others sync.WaitGroup
			defer others.Wait()
			others.Go(func() { _, _ = durable.Do(ctx, "slow", sleepInSteps) })
			return durable.Do(ctx, "outer", func(ctx context.Context) (bool, error) {
				return true, durable.Current(ctx).Reserve(ctx, api.NewReservation{Name: "order"}, func(api.Reservation) error {
					_, err := refund(ctx, 0)
					return err
				})
			})
		})
		m.Go(func(ctx context.Context) { _ = app.Run(ctx, durable.RunConfig{AgentID: "b2"}) })
		task := m.Submit(stepsTask)
		m.expectWaitAfter(task, 0)
		if got := <-outcomes; got != (durable.Outcome{Suspended: true}) {
			t.Errorf("the middleware got %+v, want a suspension", got)
		}
		if page, err := m.Admin.Reservations(t.Context(), api.ReservationFilter{}); err != nil || len(page.Reservations) != 1 {
			t.Errorf("during the wait: got %+v and %v, want the task's reservation", page, err)
		}
		m.approve(m.awaitActions("refund", "awaiting_approval")[0].TaskID)
		m.AwaitState(task, "completed")
		m.expectRuns("refund")
	})
}

func TestDisableUnwindWaitsKeepsTheEnclosingStepRunning(t *testing.T) {
	plain := func(refund itemFunc) itemFunc { return refund }
	withFallback := func(refund itemFunc) itemFunc {
		return func(ctx context.Context, item int) (bool, error) {
			if _, err := refund(ctx, item); err == nil {
				return true, nil
			}
			return durable.Do(ctx, "fallback", func(context.Context) (bool, error) { return true, nil })
		}
	}
	for name, x := range map[string]struct {
		disable        bool
		around         func(itemFunc) itemFunc
		wantEndedEarly bool
	}{
		"an inner step by default":           {false, inStep, true},
		"an inner step":                      {true, inStep, false},
		"the step's own call":                {true, plain, true},
		"an inner step after a refused call": {true, withFallback, true},
	} {
		t.Run(name, func(t *testing.T) {
			runCRM(t, newEra, func(t *testing.T, m *crm) {
				worker := m.Nodes[0].ClientWith(m.token)
				p := durable.SharedProxy(worker, "crm")
				defer p.HTTPClient.CloseIdleConnections()
				session := m.connectWith(p.BaseURL, p.HTTPClient)
				defer session.Close()
				app, err := durable.New(durable.Config{Client: worker, DisableUnwindWaits: x.disable})
				m.ok(app, err)
				refund := x.around(func(ctx context.Context, _ int) (bool, error) {
					_, err := session.CallTool(ctx, &mcp.CallToolParams{Name: "refund", Arguments: map[string]int{"amount": 500, "seconds": 1}})
					return true, err
				})
				var ended, endedEarly atomic.Bool
				durable.Task(app, "run:steps", func(ctx context.Context, _ any) (bool, error) {
					var others sync.WaitGroup
					defer others.Wait()
					others.Go(func() {
						_, _ = durable.Do(ctx, "slow", func(ctx context.Context) (bool, error) {
							defer func() { endedEarly.Store(ended.Load()) }()
							return sleepInSteps(ctx)
						})
					})
					return durable.Do(ctx, "outer", func(ctx context.Context) (bool, error) {
						defer ended.Store(true)
						return refund(ctx, 0)
					})
				})
				m.Go(func(ctx context.Context) { _ = app.Run(ctx, durable.RunConfig{AgentID: "b2"}) })
				task := m.Submit(stepsTask)
				m.expectWaitAfter(task, 0)
				if got := endedEarly.Load(); got != x.wantEndedEarly {
					t.Errorf("the function has ended before the other step: got %t, want %t", got, x.wantEndedEarly)
				}
				m.approve(m.awaitActions("refund", "awaiting_approval")[0].TaskID)
				m.AwaitState(task, "completed")
				m.expectRuns("refund")
			})
		})
	}
}

// sleepInSteps keeps a step busy for three seconds, and starts another one each second.
func sleepInSteps(ctx context.Context) (done bool, err error) {
	for second := 0; second < 3 && err == nil; second++ {
		done, err = durable.Step(ctx, "sleep", func(context.Context, int) (bool, error) {
			time.Sleep(time.Second) // stands for work, in virtual time
			return true, nil
		}, second)
	}
	return done, err
}
