package a2a

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/server/catalog"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

// archive holds more tasks than one cluster listing returns, three per millisecond.
type archive struct {
	size int
}

func (a archive) Tasks(_ context.Context, f api.TaskFilter) (api.TaskPage, error) {
	page := api.TaskPage{}
	for i := a.size - 1; i >= 0 && len(page.Tasks) < f.Last; i-- {
		at := time.UnixMilli(1_790_000_000_000 + int64(i/3))
		if f.Before.IsZero() || at.Before(f.Before) {
			page.Tasks = append(page.Tasks, api.Task{TaskID: fmt.Sprintf("t%05d", i), State: "completed", CreatedAt: at, UpdatedAt: at.Add(time.Duration(i%7) * time.Second)})
		}
	}
	return page, nil
}

// Pagination returns every task exactly once.
func TestEveryTaskIsListed(t *testing.T) {
	for _, size := range []int{0, 1, 70, 1000, 2500} {
		table := catalog.New(nil)
		tasks.ListOp.Override(table, archive{size}.Tasks)
		s, seen, token := server{table: table}, map[string]int{}, ""
		for pages := 0; pages == 0 || token != ""; pages++ {
			w := httptest.NewRecorder()
			many := 70
			if err := s.list(t.Context(), &call{w: w, r: httptest.NewRequest("POST", Path, nil), id: json.RawMessage("1")}, &listParams{PageSize: &many, PageToken: token}); err != nil {
				t.Fatal(err)
			}
			var out struct{ Result listResult }
			if err := json.Unmarshal(w.Body.Bytes(), &out); err != nil || len(out.Result.Tasks) == 0 && size > 0 || pages > size {
				t.Fatalf("%d tasks, page %d: %s %v", size, pages, w.Body, err)
			}
			for _, x := range out.Result.Tasks {
				seen[x.ID]++
			}
			token = out.Result.Next
		}
		for id, n := range seen {
			if n != 1 {
				t.Errorf("%s is listed %d times", id, n)
			}
		}
		if len(seen) != size {
			t.Errorf("%d of %d", len(seen), size)
		}
	}
}
