package durable

import (
	"io"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

func TestACommandNamesItsTaskAsTheCreator(t *testing.T) {
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		io.WriteString(w, `{"task_id":"`+r.Header.Get(api.CreatorHeader)+`"}`)
	}))
	defer node.Close()
	const id = "t001038m1tokh020aufo9h5pljc"
	for _, c := range []struct{ variable, handler, want string }{{id, "", id}, {"not an ID", "", ""}, {id, "inner", "inner"}} {
		t.Setenv("QUORATE_TASK_ID", c.variable)
		app, err := New(Config{Connection: client.Connection{URLs: []string{node.URL}}})
		if err != nil {
			t.Fatal(err)
		}
		got, err := app.client.Fork(app.traced(api.WithCreator(t.Context(), c.handler)), id, api.ForkRequest{})
		if err != nil || got.TaskID != c.want {
			t.Errorf("%+v: sent the creator %q, %v", c, got.TaskID, err)
		}
	}
}
