package ledger

import "fmt"

// ScheduleResource is the kind of the resources that define cron schedules. Submitters write them, so they have
// limits of their own and cannot use up the space of the administrators' configuration.
const ScheduleResource = "schedule"

// Limits of the resources of kind [ScheduleResource].
const (
	MaxSchedules          = 1 << 14  // per fleet
	MaxFleetScheduleBytes = 16 << 20 // per fleet
	MaxScheduleTotalBytes = 64 << 20 // per cluster
)

// exceedsResourceLimit names the limit that storing next would exceed, if any. The flag known says that it
// replaces a resource.
func (c *Control) exceedsResourceLimit(next *Resource, known bool) string {
	schedule := next.Kind == ScheduleResource
	count, own, total := 0, next.size(), next.size()
	for _, other := range c.resources.rows {
		if (other.Kind == ScheduleResource) != schedule {
			continue
		}
		if other.Kind == next.Kind && other.Fleet == next.Fleet {
			if other.Name == next.Name {
				continue
			}
			count, own = count+1, own+other.size()
		}
		total += other.size()
	}
	switch {
	case !schedule && !known && count >= MaxResources:
		return fmt.Sprintf("the limit is %d per kind and fleet", MaxResources)
	case !schedule && total > MaxResourceTotalBytes:
		return fmt.Sprintf("all resources together may take %d bytes", MaxResourceTotalBytes)
	case schedule && (count >= MaxSchedules || own > MaxFleetScheduleBytes):
		return fmt.Sprintf("a fleet may have %d schedules, which may take %d bytes together", MaxSchedules, MaxFleetScheduleBytes)
	case schedule && total > MaxScheduleTotalBytes:
		return fmt.Sprintf("all schedules together may take %d bytes", MaxScheduleTotalBytes)
	}
	return ""
}
