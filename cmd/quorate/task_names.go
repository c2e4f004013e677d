package main

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/alecthomas/kong"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

// maxCandidates limits the tasks that the error for an ambiguous name lists.
const maxCandidates = 10

// resolveTaskNames replaces keys and short IDs with task IDs, in the arguments and flags that have the tag "task".
func resolveTaskNames(ctx context.Context, command *kong.Node) error {
	if command == nil {
		return nil
	}
	values := slices.Clone(command.Positional)
	fleet := ""
	for _, f := range command.Flags {
		values = append(values, f.Value)
		if f.Name == "fleet" {
			fleet, _ = f.Target.Interface().(string)
		}
	}
	for _, v := range values {
		for _, name := range taskNames(v) {
			cl, err := command.Target.Addr().Interface().(connectable).client()
			if err != nil {
				return err
			}
			*name, err = resolveTask(ctx, cl, fleet, *name, v.Flag == nil)
			cl.Close()
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// connectable is a command with apiFlags.
type connectable interface {
	client() (*client.Client, error)
}

// taskNames returns the parts of a value that need a lookup.
func taskNames(v *kong.Value) (names []*string) {
	if !v.Tag.Has("task") {
		return nil
	}
	switch target := v.Target.Addr().Interface().(type) {
	case *string:
		names = append(names, target)
	case *[]string:
		for i := range *target {
			names = append(names, &(*target)[i])
		}
	}
	return slices.DeleteFunc(names, func(name *string) bool {
		return isTaskID(*name) || *name == "" || *name == os.Getenv("QUORATE_TASK_ID")
	})
}

// resolveTask returns the ID of the only task with a key or short ID. It returns the name itself if the cluster refuses
// the search, as an older release does, or if a task that need not exist is not found.
func resolveTask(ctx context.Context, cl *client.Client, fleet, name string, mustExist bool) (string, error) {
	found, err := findTasks(ctx, cl, fleet, name)
	switch {
	case err != nil && problem(err).Retry != api.RetryNo:
		return "", err
	case err != nil, len(found) == 0 && !mustExist:
		return name, nil
	case len(found) == 0:
		return "", api.Errorf(400, 5, "bad_task_id", api.RetryNo, "there is no task with the ID, short ID or key %q", name).
			WithHint("search with `quorate task list --search %s`", commandLine([]string{name}))
	case len(found) == 1:
		return found[0].TaskID, nil
	}
	var list strings.Builder
	for _, t := range found {
		say(&list, "\n  %s  %s:%s in fleet %s, %s", t.TaskID, t.Action, t.Target, t.FleetID, t.State)
	}
	return "", usageError{fmt.Errorf("%q names several tasks; use the full ID:%s", name, &list)}
}

func findTasks(ctx context.Context, cl *client.Client, fleet, name string) (found []api.Task, _ error) {
	filters := []api.TaskFilter{{Key: name}}
	if suffix := strings.TrimPrefix(name, "…"); isShortID(suffix) {
		filters = append(filters, api.TaskFilter{ID: suffix})
	}
	for _, f := range filters {
		f.FleetID = fleet
		f.Limit = maxCandidates
		page, err := fillPage(ctx, cl, f, func(api.ScanProgress) {})
		if err != nil {
			return nil, err
		}
		found = append(found, page.Tasks...)
	}
	return found[:min(len(found), maxCandidates)], nil
}

// taskIDLength counts the "t" and the base-32 digits of a task ID.
const taskIDLength = 27

func isTaskID(s string) bool { return len(s) == taskIDLength && s[0] == 't' && isShortID(s[1:]) }

func isShortID(s string) bool {
	return len(s) >= api.ShortIDLength && len(s) < taskIDLength && strings.Trim(s, "0123456789abcdefghijklmnopqrstuv") == ""
}

// taskContext returns the root context of a command. Inside a task, everything that the command creates descends from that task.
func taskContext() context.Context {
	if id := os.Getenv("QUORATE_TASK_ID"); isTaskID(id) {
		return api.WithCreator(context.Background(), id)
	}
	return context.Background()
}
