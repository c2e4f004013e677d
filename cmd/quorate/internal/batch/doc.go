// Package batch implements `quorate batch`: it runs a shell script for each line of a list, and remembers in a
// directory which lines have completed.
//
// The directory holds an embedded node without sockets. Each run of a line is a task without retries, whose input is
// the line. The node is the only record of what has completed.
//
// # Invariants
//
//   - A line is complete if any task with that input has completed. The node keeps tasks forever.
//   - A job counts only after the node has committed its result. An output that is too large for the result is in a
//     file, which is synced first.
//   - One process holds the directory's lock. It cancels all unfinished tasks before its worker starts, so only the
//     lines of its own list run, and it waits for no lease.
//   - At most queueAhead tasks wait in the node, so no queue limit depends on the length of the list.
//
// # Files
//
//	quorate-batch  empty; marks the directory as a batch
//	job.sh         the script
//	workdir        the jobs' working directory
//	node/          the node's data
//	output/        large outputs, and those of failed jobs, named by the digest of their line
package batch
