package webhook

import (
	"context"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/advice"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/pattern"
	"github.com/quorate/quorate/node/internal/spec"
)

// warnAfter is how long an event must fail before Check warns about it.
const warnAfter = 5 * time.Minute

// describe returns a webhook's settings and delivery status.
func (n *Service) describe(c *control.Control, x *control.Outlet) api.Webhook {
	h := configOf(x)
	v := api.Webhook{Name: x.Name[len(classWebhook):], URL: h.URL, Events: h.Events, States: h.States, FleetID: x.Fleet, Action: h.Action, Target: h.Target, AgentID: h.AgentID,
		Sealed: x.Key != "", CreatedBy: x.By, CreatedAt: time.UnixMilli(x.Millis).UTC(), FleetManaged: fleetManaged(x), RetrySeconds: h.RetrySeconds, Disabled: x.Disabled()}
	if h.OldSecretUntil > n.LedgerMillis() {
		v.OldSecretUntil = spec.TimeOf(h.OldSecretUntil)
	}
	for i := range x.Sent {
		s := &x.Sent[i]
		if v.Lost += s.Lost; s.Tries > 0 && (v.Failing == nil || s.Millis < v.Failing.UnixMilli()) {
			at := time.UnixMilli(s.Millis).UTC()
			v.Failing, v.Tries, v.Error = &at, s.Tries, s.Why
		}
	}
	eachFailed(c, x, func(e *control.Undelivered, _ string) {
		if e.Dead {
			v.Dead++
		} else {
			v.Retrying++
		}
	})
	return v
}

// describeAll describes the webhooks of a fleet, or all webhooks, from the local replica.
func (n *Service) describeAll(fleet string) []api.Webhook {
	list := []api.Webhook{}
	n.Control.View(func(c *control.Control) {
		for _, x := range c.Outlets() {
			if strings.HasPrefix(x.Name, classWebhook) && (fleet == "" || fleet == x.Fleet) {
				list = append(list, n.describe(c, x))
			}
		}
	})
	return list
}

// Check adds health warnings for webhooks that are disabled, keep failing, have dead letters or have a * in a filter.
func (n *Service) Check(_ context.Context, add route.AddCheck) {
	for _, v := range n.describeAll("") {
		add := add.About(route.Subject{Fleet: v.FleetID, Object: v.Name})
		if pattern.Has(v.FleetID + v.Action + v.Target + v.AgentID) {
			exactFleet := v.FleetID // without it, the receiver would get the events of every fleet
			if pattern.Has(exactFleet) {
				exactFleet = "FLEET"
			}
			add(route.LayerCommunication, "filter of webhook", route.CheckWarn, "store it again, and add filters with exact names: quorate webhook add "+v.Name+" URL --replace"+advice.Flag("fleet", exactFleet), "* is not a wildcard in a webhook filter")
		}
		switch {
		case v.Disabled:
			add(route.LayerCommunication, "webhook", route.CheckWarn, "resume delivery with quorate webhook redeliver "+v.Name+" --all, or delete the webhook with quorate webhook remove "+v.Name,
				"the webhook is disabled because its receiver responded with 410 Gone")
		case v.Failing != nil && n.LedgerMillis()-v.Failing.UnixMilli() > warnAfter.Milliseconds():
			add(route.LayerCommunication, "webhook", route.CheckWarn, "check the receiver with quorate webhook test "+v.Name+", and list the events with quorate webhook failed "+v.Name,
				"deliveries have failed since %s: %s", v.Failing.Format(time.RFC3339), v.Error)
		}
		if v.Dead > 0 {
			add(route.LayerCommunication, "dead letters of webhook", route.CheckWarn, "list them with quorate webhook failed "+v.Name+", then run quorate webhook redeliver "+v.Name+" --all or quorate webhook discard "+v.Name+" --all",
				"%d events were not delivered and are no longer retried; beyond %d, the oldest are lost (%d so far)", v.Dead, control.MaxDeadLetters, v.Lost)
		}
	}
}

var (
	failedDesc   = prometheus.NewDesc("quorate_l2_webhook_failed_events", "Events that a webhook has not accepted, by state: retrying or dead. All nodes report the same value.", []string{"webhook", "state"}, nil)
	lostDesc     = prometheus.NewDesc("quorate_l2_webhook_lost_events_total", "Events that can no longer be delivered to a webhook. All nodes report the same value.", []string{"webhook"}, nil)
	disabledDesc = prometheus.NewDesc("quorate_l2_webhook_disabled", "1 if a webhook is disabled because its receiver responded with 410.", []string{"webhook"}, nil)
)

// collector exports the status of webhooks. All nodes report the same values.
type collector struct{ n *Service }

// Describe implements prometheus.Collector.
func (collector) Describe(out chan<- *prometheus.Desc) {
	out <- failedDesc
	out <- lostDesc
	out <- disabledDesc
}

// Collect implements prometheus.Collector.
func (c collector) Collect(out chan<- prometheus.Metric) {
	if len(c.n.all.Load().destinations) == 0 {
		return
	}
	for _, v := range c.n.describeAll("") {
		disabled := 0.0
		if v.Disabled {
			disabled = 1
		}
		out <- prometheus.MustNewConstMetric(failedDesc, prometheus.GaugeValue, float64(v.Retrying), v.Name, api.EventRetrying)
		out <- prometheus.MustNewConstMetric(failedDesc, prometheus.GaugeValue, float64(v.Dead), v.Name, api.EventDead)
		out <- prometheus.MustNewConstMetric(lostDesc, prometheus.CounterValue, float64(v.Lost), v.Name)
		out <- prometheus.MustNewConstMetric(disabledDesc, prometheus.GaugeValue, disabled, v.Name)
	}
}

func (n *Service) registerMetrics() {
	n.attemptsTotal = prometheus.NewCounterVec(prometheus.CounterOpts{Name: "quorate_l2_webhook_attempts_total",
		Help: "This node's attempts to deliver webhook events, by outcome: delivered or failed."}, []string{"outcome"})
	n.attemptsTotal.WithLabelValues("delivered")
	n.attemptsTotal.WithLabelValues("failed")
	n.Counters.Registry.MustRegister(n.attemptsTotal, collector{n})
}
