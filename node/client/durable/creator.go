package durable

import (
	"context"
	"os"
	"strings"

	"github.com/quorate/quorate/node/api"
)

// commandTask returns the task whose command this program is, or "".
func commandTask() string {
	const idLength = 27
	id := os.Getenv("QUORATE_TASK_ID")
	if len(id) != idLength || id[0] != 't' || strings.Trim(id, "0123456789abcdefghijklmnopqrstuv") != "" {
		return ""
	}
	return id
}

// traced returns the context of a request. Outside a handler, the tasks that it creates descend from [commandTask].
func (app *App) traced(ctx context.Context) context.Context {
	if app.creator != "" && api.CreatorOf(ctx) == "" {
		ctx = api.WithCreator(ctx, app.creator)
	}
	return app.reporter.traced(ctx)
}
