// Package meter exports metrics by fleet, and counts and logs denied requests.
//
// The fleet label is bounded: up to [MaxFleets] declared fleets have their own value, and all others share
// [Other]. A fleet keeps its value until its record is removed.
package meter
