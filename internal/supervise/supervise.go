// Package supervise lets a command exit although a file system hangs.
//
// On Linux a process does not end while one of its threads waits in the kernel for a file system whose server is
// unresponsive, not even by SIGKILL. So where such a file system is mounted, the command runs in a child process. When
// the child has done its work, the parent exits with its code, even if the child cannot exit.
//
//	os.Exit(supervise.Run(os.Args, name == "watch" || name == "serve", func() int { return run(os.Args) }))
package supervise

// Run returns the exit code of work, which it calls in this process, or in a child that is started with the same args
// and so reaches Run again. A service never gets a child: its manager must see the process that does the work. The
// child is killed when the calling goroutine ends, so the caller exits next.
func Run(args []string, isService bool, work func() int) int { return run(args, isService, work) }
