package console

import (
	"cmp"
	"crypto/rand"
	"net/url"
	"strings"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

type submitPage struct {
	Form  url.Values // what the user has sent, or the URL's defaults
	Nonce string     // see formKey
	Fleet bool       // the caller may choose the fleet
}

// submitForm shows the form for a new task.
func (v *visit) submitForm() (*page, error) {
	x := submitPage{Form: v.r.PostForm, Nonce: cmp.Or(v.r.PostForm.Get("nonce"), rand.Text()), Fleet: v.who.Fleet == ""}
	if x.Form == nil {
		x.Form = url.Values{"can": {v.r.URL.Query().Get("can")}}
	}
	return &page{Name: "submit", View: "tasks", Title: "Submit a task", Body: x}, nil
}

// submit creates the task in a form and shows it. A rejection shows the form again, with the user's input.
func (v *visit) submit() (*page, error) {
	id, err := v.submitTask(v.r.PostForm)
	if err != nil {
		v.notice = problem.From(err)
		return v.submitForm()
	}
	v.forgetPages()
	v.redirect(link("tasks/" + id))
	return nil, nil
}

func (v *visit) submitTask(form url.Values) (id string, err error) {
	field := func(name string) string { return strings.TrimSpace(form.Get(name)) }
	t := api.TaskSpec{FleetID: field("fleet_id"), Description: field("description"), Priority: field("priority"), IdempotencyKey: cmp.Or(field("key"), v.formKey())}
	if t.Action, t.Target, err = api.SplitCapability(field("can")); err != nil {
		return "", problem.BadParameter.Errorf("%q is not a capability", cut(field("can"), 120)).WithHint("write action:target, such as deploy:web")
	}
	if field("input") != "" {
		if t.Input, err = decodeInput("json", "the input", field("input")); err != nil {
			return "", err
		}
	}
	verdicts, err := tasks.SubmitOp.Call(v.signed(), v.table, tasks.Batch[api.TaskSpec]{Items: []api.TaskSpec{t}})
	if err != nil {
		return "", err
	}
	if e := verdicts[0].Error; e != nil {
		return "", e
	}
	return verdicts[0].TaskID, nil
}
