package api

import "context"

// CreatorHeader is the HTTP header that carries the task of [WithCreator].
const CreatorHeader = "X-Quorate-Creator"

type creatorKey struct{}

// WithCreator returns a context for the work of a task's holder. The tasks, actions, forks and schedules that are
// created with it descend from that task, unless [TaskSpec].CreatorTaskID names another. The task takes on
// the sensitive data classes of what is read with it, and passes its own on with signals. An empty ID names none.
func WithCreator(ctx context.Context, taskID string) context.Context {
	return context.WithValue(ctx, creatorKey{}, taskID)
}

// CreatorOf returns the task ID of [WithCreator], or "" if there is none.
func CreatorOf(ctx context.Context) string {
	return CreatorOr(ctx, "")
}

// CreatorOr is like [CreatorOf], but returns fallback for a context without [WithCreator].
func CreatorOr(ctx context.Context, fallback string) string {
	if id, ok := ctx.Value(creatorKey{}).(string); ok {
		return id
	}
	return fallback
}
