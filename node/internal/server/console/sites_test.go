package console

import (
	"context"
	"log/slog"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/admin/health"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/work/directory"
	"github.com/quorate/quorate/node/internal/work/sites"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

// openHub returns the console of a hub whose offline site holds a task in f's state.
func openHub(f *fake) http.Handler {
	t := f.table()
	list := api.SiteList{MissingShards: []uint32{2}, Sites: []api.Site{
		{Name: evil, State: api.SiteOnline},
		{Name: "shop-7", State: api.SiteOffline, LastContact: new(time.Now().Add(-3 * time.Hour)), Waiting: 12, Held: 34},
		{Name: "shop-8", State: api.SiteNew},
	}}
	held := api.Task{TaskID: id, State: f.state, AgentID: "link.shop-7", CreatedAt: time.Now(), UpdatedAt: time.Now()}
	held.AwaitsLink = true
	link := api.Agent{State: api.AgentUnresponsive}
	link.AgentID = held.AgentID
	link.Capabilities = []api.Capability{{Action: api.CarrierAction, Target: "shop-7"}}
	sites.ListOp.Override(t, func(context.Context, ops.None) (api.SiteList, error) { return answer(f, list) })
	health.DoctorOp.Override(t, func(context.Context, ops.None) (api.Doctor, error) {
		return api.Doctor{Checks: []api.DoctorCheck{{Layer: 2, Name: "sites", Status: "warn", Detail: "site shop-7 is offline"}}}, nil
	})
	health.WhyOp.Override(t, func(context.Context, string) (api.Why, error) { return api.Why{Summary: "waits for the report"}, nil })
	tasks.GetOp.Override(t, func(context.Context, ops.Wait) (api.Task, error) { return held, nil })
	tasks.ListOp.Override(t, func(_ context.Context, q api.TaskFilter) (page api.TaskPage, _ error) {
		if len(q.States) == 1 && q.States[0] == held.State {
			page.Tasks = []api.Task{held}
		}
		return page, nil
	})
	directory.ListOp.Override(t, func(context.Context, api.AgentFilter) (api.AgentPage, error) {
		return api.AgentPage{Agents: []api.Agent{link}}, nil
	})
	return New(t, Config{Logger: slog.New(slog.DiscardHandler)})
}

func TestSitesPage(t *testing.T) {
	const entry = `href="/ui/sites"`
	if page := ask(open(&fake{state: "ready"}, nil), "GET", Prefix, nil).Body.String(); strings.Contains(page, entry) {
		t.Error("a cluster without sites has their view")
	}
	h := openHub(&fake{state: "running"})
	if !strings.Contains(ask(h, "GET", Prefix, nil).Body.String(), entry) {
		t.Error("a hub has no view of its sites")
	}
	page := ask(h, "GET", Prefix+"sites", nil).Body.String()
	for _, want := range []string{"3 sites; 1 offline.", `href="/ui/tasks?fleet=shop-7"`, "</time> ago", `"waiting">12<`, `"held">34<`, "never", "1 shard has no leader", "</html>"} {
		if !strings.Contains(page, want) {
			t.Errorf("the page lacks %q", want)
		}
	}
	if found := elements.FindAllString(page, -1); len(found) != 1 {
		t.Errorf("a site's name is not escaped: %q", found)
	}
	if page := ask(openHub(&fake{down: true}), "GET", Prefix+"sites", nil).Body.String(); !strings.Contains(page, "Sites could not be loaded") {
		t.Error("a failed list is not shown as unavailable")
	}
}

func TestOfflineSiteIsOneItemToReview(t *testing.T) {
	page := ask(openHub(&fake{state: "unknown"}), "GET", Prefix, nil).Body.String()
	if !strings.Contains(page, "site shop-7 is offline") || strings.Contains(page, "h-silent") || strings.Contains(page, "h-doubt") {
		t.Errorf("the overview must show the site, but neither its agent nor the task that awaits it:\n%s", page)
	}
	for _, state := range []string{"running", "unknown"} {
		page := ask(openHub(&fake{state: state}), "GET", Prefix+"tasks/"+id, nil).Body.String()
		if !strings.Contains(page, "aits for the report") || strings.Contains(page, "must verify") || !strings.HasSuffix(page, "</html>\n") {
			t.Errorf("the page of a held task that is %s does not explain it:\n%s", state, page)
		}
	}
}
