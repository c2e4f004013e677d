package console

import (
	"slices"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/work/firstrun"
	"github.com/quorate/quorate/node/internal/work/steps"
)

// doubtsShown limits the effects in doubt that a workflow's page names.
const doubtsShown = 5

// effectsInDoubt lists the descendants of a workflow whose outcome is unknown.
type effectsInDoubt struct {
	Tasks []api.Task
	More  bool
	Err   *api.Error
}

// isRoutineUnknown reports whether an unknown task only awaits a link or its first verification, and needs no person.
func (v *visit) isRoutineUnknown(t api.Task) bool {
	return t.AwaitsLink || firstrun.InRoutineVerification(&t, v.now)
}

// effectsInDoubtOf finds the effects in doubt below a workflow. It starts from the unknown tasks, because a cluster
// usually has none, whereas a workflow can have thousands of children.
func (v *visit) effectsInDoubtOf(id string, openChildren []string) effectsInDoubt {
	filter := api.TaskFilter{States: []string{"unknown"}, Last: api.MaxPage, Brief: true}
	page, e := v.loadTasks(filter)
	unknown := page.Tasks
	if len(unknown) == api.MaxPage { // the page may omit even the workflow's own children
		filter.ParentTaskID = id
		page, e = v.loadTasks(filter)
		unknown = slices.DeleteFunc(unknown, func(t api.Task) bool { return t.ParentTaskID == id })
		unknown = append(page.Tasks, unknown...)
	}
	unknown = slices.DeleteFunc(unknown, v.isRoutineUnknown)
	if len(unknown) == 0 {
		return effectsInDoubt{Err: e}
	}
	below := v.openDescendants(openChildren)
	unknown = slices.DeleteFunc(unknown, func(t api.Task) bool {
		return t.ParentTaskID != id && !below[t.TaskID] && !below[t.ParentTaskID]
	})
	return effectsInDoubt{Tasks: unknown[:min(len(unknown), doubtsShown)], More: len(unknown) > doubtsShown, Err: e}
}

// openDescendants returns the given tasks and their unfinished descendants. It reads the steps of at most childrenRead tasks.
func (v *visit) openDescendants(children []string) map[string]bool {
	found := map[string]bool{}
	queue := slices.Clone(children)
	for i := 0; i < len(queue); i++ {
		found[queue[i]] = true
		if i < childrenRead {
			list, _ := load(v, steps.OutlineOp, queue[i]) // on error, the search ends at this task's children
			queue = append(queue, openChildrenOf(list)...)
		}
	}
	return found
}

func openChildrenOf(list []api.Step) (ids []string) {
	for i := range list {
		if s := &list[i]; s.TaskID != "" && (s.State == api.StepOpen || s.Kind == api.StepUndo) {
			ids = append(ids, s.TaskID)
		}
	}
	return ids
}
