package task

// stepRows is the component that reads the rows of a task's steps, and reads and writes their index.
//
// It owns no memory, and needs only the [rowStore]. The caller passes the task's entry, so stepRows cannot find
// another task or change a task's state. Writing a step also marks its task as changed, so [Tasks.writeStep] is part of
// the core.
type stepRows struct {
	store *rowStore
}
