package durable

import (
	"cmp"
	"context"
	"errors"
	"strings"
)

// Cron is an option of [Task] and [Effect]. It submits a task without an input on a schedule, such as
// "30 2 * * *" in the zone "Europe/Berlin"; an empty zone is UTC. The schedule is named like the
// capability. It is stored when a worker starts, and stays until `quorate schedule` deletes it.
func Cron(expression, zone string) Option {
	return option{forHandler, "the option Cron applies only to the declaration of a handler", func(s *settings) error {
		if s.schedule.Cron, s.schedule.Zone = expression, zone; strings.TrimSpace(expression) == "" {
			return errors.New(`the cron expression is empty; use five fields, such as "30 2 * * *"`)
		}
		return nil
	}}
}

// Overlap says whether a [Cron] time fires while the previous task is unfinished: "skip" (the default) or "allow".
func Overlap(policy string) Option {
	return option{forHandler, "the option Overlap applies only to the declaration of a handler", func(s *settings) error {
		s.schedule.Overlap = policy
		return nil
	}}
}

// Missed says which [Cron] times fire late after an outage: "last" (the default), "all" or "none".
func Missed(policy string) Option {
	return option{forHandler, "the option Missed applies only to the declaration of a handler", func(s *settings) error {
		s.schedule.Missed = policy
		return nil
	}}
}

func (d *Declared[In, Out]) putSchedule(ctx context.Context) error {
	var none In
	s, err := d.settings(none, forSubmit, nil)
	if err != nil {
		return err
	}
	in := s.schedule
	s.spec.Input = nil
	s.spec.Customer = cmp.Or(in.Task.Customer, s.spec.Customer)
	in.Name, in.FleetID, in.Task = s.spec.Action+":"+s.spec.Target, d.app.fleet, s.spec
	_, err = d.app.client.PutSchedule(ctx, in)
	return d.app.tolerateForbidden("schedule", in.Name, err)
}
