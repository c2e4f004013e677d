// The conformance suite's interpreter. Arguments: worker or client, the control URL, the target.
package main

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"log"
	"math"
	"net/http"
	"os"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/durable"
)

type order struct {
	Item string `json:"item"`
}

var (
	role, control, target = os.Args[1], os.Args[2], os.Args[3]

	tasks  = map[string]*durable.Declared[order, any]{}
	broken = errors.New("broken")
	errs   = map[string]error{"error": broken, "permanent": client.Permanent(broken), "not_done": client.NotDone(broken), "release": client.Release(broken, 0)}
)

func must[T any](v T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return v
}

func ask(run string, value any) (op, arg string, raw json.RawMessage) {
	resp := must(http.Post(control+"/"+run, "application/json", bytes.NewReader(must(json.Marshal(value)))))
	defer resp.Body.Close()
	var instruction struct {
		Op  string
		Arg json.RawMessage
	}
	must(0, json.NewDecoder(resp.Body).Decode(&instruction))
	_ = json.Unmarshal(instruction.Arg, &arg) // not every argument is a string
	return instruction.Op, arg, instruction.Arg
}

// fetch returns the error of a real request.
func fetch(url string) error {
	resp, err := http.Get(url)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	return client.CheckResponse(resp)
}

// quickly returns the options with a short retry delay, unless the scenario needs the default policy.
func quickly(options ...durable.Option) []durable.Option {
	if os.Getenv("DEFAULT_RETRIES") != "" {
		return options
	}
	return append(options, durable.RetryDelay(10*time.Millisecond))
}

func interpret(ctx context.Context, run string, value any) (_ any, err error) {
	for t := durable.Current(ctx); err == nil; {
		switch op, arg, _ := ask(run, value); op {
		case "log":
			t.Logf("%s", arg)
		case "save":
			err = t.Save(ctx, arg)
		case "reserve":
			err = t.Reserve(ctx, api.NewReservation{Name: arg}, func(r api.Reservation) (err error) {
				value, err = interpret(ctx, run, r.Epoch)
				return err
			})
		case "hand_off":
			value, err = t.HandOff(ctx, api.Offer{Context: api.Pack{Description: arg}})
		case "child":
			value, err = must(tasks["task"].Submit(ctx, order{arg})).Result(ctx)
		case "await_stop":
			ask(run, "!blocking")
			<-ctx.Done()
			value = context.Cause(ctx).Error()
		case "fetch":
			return nil, fetch(arg)
		case "fetch_in_effect":
			return nil, client.NotDone(fetch(arg))
		case "hang":
			ask(run, "!blocking")
			select {}
		case "throw":
			return nil, errs[arg]
		default:
			return map[string]any{"return": arg, "unencodable": math.NaN(), "happened": arg}[op], nil
		}
	}
	return nil, err
}

func hello(ctx context.Context, kind string, o order) map[string]any {
	t, checkpoint := durable.Current(ctx), ""
	must(0, t.Checkpoint(&checkpoint))
	hello := map[string]any{"kind": kind, "id": t.ID, "key": t.Key, "agent": t.AgentID, "item": o.Item, "checkpoint": checkpoint}
	hello["epoch"] = t.Epoch
	hello["customer"] = t.Customer
	hello["context"] = t.Context
	if t.Handoff != nil {
		hello["handoff"] = must(t.Handoff.Pack()).Description
	}
	return hello
}

func handler(kind string) func(context.Context, order) (any, error) {
	return func(ctx context.Context, o order) (any, error) {
		return interpret(ctx, rand.Text(), hello(ctx, kind, o))
	}
}

func verify(ctx context.Context, o order) (any, bool, error) {
	result, err := handler("verify")(ctx, o)
	return result, result != nil, err
}

func submit(ctx context.Context, raw json.RawMessage) (any, error) {
	var s struct {
		Kind, Item, Key, Customer string
		Lease                     float64
		Timeout                   float64 `json:"attempt_timeout"`
	}
	must(0, json.Unmarshal(raw, &s))
	options := []durable.Option{durable.Lease(time.Duration(s.Lease * 1e9)), durable.AttemptTimeout(time.Duration(s.Timeout * 1e9))}
	if s.Key != "" {
		options = append(options, durable.Key(s.Key))
	}
	if s.Customer != "" {
		options = append(options, durable.Customer(s.Customer))
	}
	h, err := tasks[s.Kind].Submit(ctx, order{s.Item}, options...)
	if err != nil {
		return nil, err
	}
	return h.ID, nil
}

func selectTasks(ctx context.Context, app *durable.App, op string, raw json.RawMessage) (string, error) {
	var given struct {
		Customer string
		NoParent bool `json:"no_parent"`
	}
	must(0, json.Unmarshal(raw, &given))
	filter := api.TaskFilter{Customer: &given.Customer, NoParent: given.NoParent}
	if op == "cancel_all" {
		result, err := app.Bulk(ctx, filter, api.BulkRequest{Verb: api.BulkCancel}, nil)
		return strconv.Itoa(result.Done), err
	}
	var ids []string
	for task, err := range app.Tasks(ctx, filter) {
		if err != nil {
			return "", err
		}
		ids = append(ids, task.TaskID)
	}
	slices.Sort(ids)
	return strings.Join(ids, " "), nil
}

func request(app *durable.App, op, id string, raw json.RawMessage) (value any) {
	ctx, h := context.Background(), tasks["task"].Handle(id)
	var err error
	switch op {
	case "submit":
		value, err = submit(ctx, raw)
	case "list", "cancel_all":
		value, err = selectTasks(ctx, app, op, raw)
	case "peek":
		ctx, cancel := context.WithTimeout(ctx, 200*time.Millisecond)
		defer cancel()
		value, err = h.Result(ctx)
	case "result":
		value, err = h.Result(ctx)
	case "cancel":
		value, err = h.Cancel(ctx, "")
	case "logs":
		value, err = h.Logs(ctx)
	case "test":
		return inRunner(ctx, raw)
	default:
		value, err = stepRequest(ctx, op, id, raw)
	}
	if e, ok := errors.AsType[*api.Error](err); ok && os.Getenv("SHOW_RETRY") != "" {
		return "error " + e.Code + " " + string(e.Retry)
	} else if ok {
		return "error " + e.Code
	} else if e, ok := errors.AsType[*durable.FailedError](err); ok {
		return "error " + e.State
	} else if errors.Is(err, client.ErrInDoubt) {
		return "error unknown"
	} else if errors.Is(err, context.DeadlineExceeded) {
		return "error timeout"
	}
	return must(value, err)
}

func main() {
	app := must(durable.New(durable.Config{}))
	tasks["task"] = durable.Task(app, "job:"+target, handler("task"), quickly()...)
	tasks["effect"] = durable.Effect(app, "pay:"+target, handler("effect"), verify, quickly()...)
	tasks["unverified"] = durable.Effect(app, "wire:"+target, handler("effect"), nil, durable.Approvers(1))
	declareFlows(app)
	if role == "worker" {
		ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
		defer stop()
		if os.Getenv("DRAIN") == "default" {
			must(0, app.Run(ctx, durable.RunConfig{}))
			return
		}
		must(0, app.Run(ctx, durable.RunConfig{Slots: must(strconv.Atoi(cmp.Or(os.Getenv("SLOTS"), "2"))),
			Drain: must(time.ParseDuration(cmp.Or(os.Getenv("DRAIN"), "0.05") + "s")), Version: os.Getenv("VERSION")}))
		return
	}
	for value := any(map[string]string{"kind": "client"}); ; {
		op, id, raw := ask("client", value)
		value = request(app, op, id, raw)
	}
}
