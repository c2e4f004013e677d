// Package sites implements "quorate chaos run --sites". It starts a secure hub of three nodes, and for each site an
// edge node and a "quorate link run" process. Each link reaches the hub through proxies of package faultnet.
//
// A case is a script of tasks and faults; package crossing has its workload and rules. Each site runs one case at a
// time, and takes the next when it is done, so a case also meets the hub's faults of the others. The cases that restore
// the hub or change its clock come last, and run on all sites at once. After each case, neither cluster may have an open
// task or a carrier. At the end, all ledgers must verify.
// A step of a script that fails violates the rule "operation".
//
// A seed fixes the faults of the case "faults", but not their interleaving, nor the site that gets a case.
//
// # Faults that other tests cover
//
// The week's outage is a step of the nodes' clocks, which extends their retention. The case "silence" and the
// simulation in package nodetest therefore cover retention. Kills are SIGKILL; the simulation also has power cuts.
package sites
