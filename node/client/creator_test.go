package client

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/quorate/quorate/node/api"
)

func TestACommandNamesItsTaskAsTheCreator(t *testing.T) {
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		io.WriteString(w, `{"task_id":"`+r.Header.Get(api.CreatorHeader)+`"}`)
	}))
	defer node.Close()
	const id = "t001038m1tokh020aufo9h5pljc"
	for name, c := range map[string]struct {
		ctx            context.Context
		variable, want string
	}{
		"command":     {t.Context(), id, id},
		"not an ID":   {t.Context(), "nonsense", ""},
		"handler":     {api.WithCreator(t.Context(), "inner"), id, "inner"},
		"independent": {api.WithCreator(t.Context(), ""), id, ""},
	} {
		t.Setenv("QUORATE_TASK_ID", c.variable)
		cl, err := New(Config{URLs: []string{node.URL}})
		if err != nil {
			t.Fatal(err)
		}
		got, err := cl.Fork(c.ctx, id, api.ForkRequest{})
		if err != nil || got.TaskID != c.want {
			t.Errorf("%s: sent the creator %q, %v; want %q", name, got.TaskID, err, c.want)
		}
	}
}
