// slowhost runs a server as if its host had a slow disk and a distant network: slowhost FLAGS PROGRAM ARGUMENTS
//
// The server replaces this process. A child in the same process group adds the delays, so kill the whole group.
package main

import (
	"flag"
	"log"
	"net"
	"os"
	"os/exec"
	"runtime"
	"time"

	"golang.org/x/sys/unix"
)

const firstExtraFile = 3

var (
	fsyncFile = flag.String("fsync-file", "", "a file with the current delay of each fsync, such as 80ms")
	listen    = flag.String("listen", "", "the host:port that peers connect to")
	target    = flag.String("target", "", "the host:port that the server listens on")
	roundTrip = flag.Duration("round-trip", 0, "the delay of both directions together")
	isChild   = flag.Bool("child", false, "internal: add the delays")
)

func check(err error) {
	if err != nil {
		log.Fatal("slowhost: ", err)
	}
}

func must[Result any](result Result, err error) Result {
	check(err)
	return result
}

// sleepUntil avoids Go's timers, which can be a millisecond late.
func sleepUntil(due time.Time) {
	for left := time.Until(due); left > 0; left = time.Until(due) {
		span := unix.NsecToTimespec(left.Nanoseconds())
		_ = unix.Nanosleep(&span, nil)
	}
}

func main() {
	flag.Parse()
	if *isChild {
		go relay(must(net.Listen("tcp", *listen)))
		delayFsyncs(firstExtraFile)
		return
	}
	program := must(exec.LookPath(flag.Arg(0)))
	runtime.LockOSThread() // the filter belongs to one thread, which must also call exec
	child := exec.Command(must(os.Executable()), append([]string{"-child"}, os.Args[1:]...)...)
	child.ExtraFiles, child.Stderr = []*os.File{interceptFsyncs()}, os.Stderr
	check(child.Start())
	check(unix.Exec(program, flag.Args(), os.Environ()))
}
