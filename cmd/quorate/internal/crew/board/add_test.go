package board

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

// mockNode stores submitted tasks, and lists them newest first, one to a page.
type mockNode struct {
	mu     sync.Mutex
	tasks  []api.Task
	failAt int // the request that stores this many tasks gets an error
}

func (n *mockNode) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	n.mu.Lock()
	defer n.mu.Unlock()
	w.Header().Set("Content-Type", "application/json")
	var page api.TaskPage
	var response any = &page
	if key := r.FormValue("idempotency_key"); key != "" {
		page.Tasks = slices.DeleteFunc(slices.Clone(n.tasks), func(t api.Task) bool { return t.IdempotencyKey != key })
	} else if r.Method == http.MethodGet {
		i, _ := strconv.Atoi(r.FormValue("cursor"))
		if page.Tasks = []api.Task{n.tasks[len(n.tasks)-1-i]}; i+1 < len(n.tasks) {
			page.NextCursor = strconv.Itoa(i + 1)
		}
	} else {
		t := api.Task{TaskID: fmt.Sprint("t", len(n.tasks)), State: "ready", CreatedAt: time.Unix(int64(len(n.tasks)), 0)}
		_ = json.NewDecoder(r.Body).Decode(&t.TaskSpec)
		n.tasks, response = append(n.tasks, t), api.SubmitVerdict{TaskID: t.TaskID}
		if len(n.tasks) == n.failAt {
			w.WriteHeader(http.StatusConflict)
			response = api.Errorf(http.StatusConflict, 1, "failed", api.RetryNo, "lost")
		}
	}
	_ = json.NewEncoder(w).Encode(response)
}

func TestAddOnlyAddsNewItems(t *testing.T) {
	dir, git := gitIn(t)
	git("init")
	node := &mockNode{failAt: 2}
	server := httptest.NewServer(node)
	defer server.Close()
	c, err := client.New(client.Config{URLs: []string{server.URL}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	add := func(file string, o AddOptions, want string) {
		t.Helper()
		f, err := Parse([]byte(file), SplitAuto)
		if err != nil {
			t.Fatal(err)
		}
		o.Backlog, o.Dir = "shop", dir
		a, err := Add(t.Context(), c, f, o)
		var got []string
		for _, x := range a.Tasks {
			if x.Edited {
				x.Status += ",edited"
			}
			got = append(got, x.Title+"="+cmp.Or(x.Status, "new"))
		}
		if err != nil {
			got = append(got, "error")
		}
		if strings.Join(got, " ") != want {
			t.Fatalf("%q: %q, %v; want %s", file, got, err, want)
		}
	}
	add("- a\n- b\n- c d", AddOptions{DryRun: true}, "a=new b=new c d=new")
	add("- a\n- b\n- c d", AddOptions{}, "a=new error") // b is stored, but the caller does not learn that
	add("- a\n- b\n- c d", AddOptions{}, "a=queued b=queued c d=new")
	add("## X\n1. c\n   d\n2. e\n3. e\n4. a\n## Y\n- e", AddOptions{}, "c=queued e=new a=queued e=new")
	add("## New\n- e\n## X\n- e\n## Y\n- e", AddOptions{DryRun: true}, "e=new e=queued e=queued")
	add("- a", AddOptions{Again: true}, "a=new")
	tasks, err := Tasks(t.Context(), c, "", "shop")
	var titles []string
	for _, it := range Items(tasks) {
		titles = append(titles, it.Title)
	}
	if want := []string{"a", "b", "c d", "e", "e", "a"}; err != nil || !slices.Equal(titles, want) {
		t.Fatalf("the backlog is %q, %v; want %q", titles, err, want)
	}

	git("commit", "--allow-empty", "-m", "a\n\nQuorate-Task: t0\n"+KeyTrailer+": "+tasks[0].IdempotencyKey)
	node.mu.Lock()
	node.tasks = nil // retention
	node.mu.Unlock()
	add("- a\n- b", AddOptions{}, "a=merged b=new")

	node.failAt = 0
	add("- T2 y (after T1)\n- T1 x (after a)\n- a", AddOptions{}, "a=merged T1 x (after a)=new T2 y (after T1)=new")
	if x, y := node.tasks[1], node.tasks[2]; !strings.Contains(string(x.Input), `"requires"`) || !slices.Equal(y.After, []string{x.TaskID}) {
		t.Errorf("the dependencies are %s and %q", x.Input, y.After)
	}

	checkEditedFiles(add)
	git("commit", "--allow-empty", "-m", "j\n\n"+KeyTrailer+": "+(&keyring{backlog: "shop"}).key("j - [x] x")) // by an earlier release
	add("- [ ] j\n  - [x] x", AddOptions{}, "j=merged")
}

func checkEditedFiles(add func(file string, o AddOptions, want string)) {
	add("## API\n- [ ] k", AddOptions{}, "k=new")
	add("## Web\n- [ ] k\n## API\n- [ ] k", AddOptions{DryRun: true}, "k=new k=queued")
	add("## API\n- [x] k\n## Web\n- [ ] k", AddOptions{}, "k=new")
	add("1. l\n2. m (after 1)\n3. m (after 2)", AddOptions{}, "l=new m (after 1)=new m (after 2)=new")
	add("1. n\n2. l\n3. m (after 2)", AddOptions{}, "n=new l=queued m (after 2)=queued,edited")
	add(`[{"number":7,"title":"f","body":"x"}]`, AddOptions{}, "#7 f=new")
	add(`[{"number":7,"title":"g","body":"y"},{"number":8,"title":"f"}]`, AddOptions{}, "#7 g=queued,edited #8 f=new")
	add("|Task|Owner|File|\n|-|-|-|\n|h||a|", AddOptions{}, "h=new")
	add("|Task|Owner|File|\n|-|-|-|\n|h|Ann|a|\n|h||b|", AddOptions{}, "h=queued,edited h=new")
	add("- [ ] i\n  - [ ] x\n  - [ ] y", AddOptions{}, "i=new")
	add("- [ ] i\n  - [x] x\n  - [ ] y", AddOptions{}, "i=queued,edited")
}
