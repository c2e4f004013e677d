// Package meter exports metrics by fleet, and counts and logs denied requests.
//
// The fleet label is bounded: up to [MaxFleets] declared fleets have their own value, and all others share
// [Other]. A fleet keeps its value until its record is removed.
//
// # Denied requests
//
// A node logs a warning for each denied request:
//
//	level=WARN msg="request denied" layer=L7 code=role_missing caller=ci token_id=… operation=put_gate fleet=web detail="ci may not put gate" suppressed=0
//
// fleet is the fleet of the rejected task, or else of the caller's token. Without a valid token, caller is
// the client's address. A node logs at most 10 lines in 10 seconds for each fleet label and code;
// suppressed is the number of lines omitted before this one.
package meter
