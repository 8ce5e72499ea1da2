// Package daemon looks after the running process. It reports the state of a service to systemd and to the operator's
// notifications, and it tunes the garbage collector for every command.
//
// The watchdog of systemd is notified only while a service is idle or makes progress, so systemd notices a service
// that hangs. A failure to notify systemd is logged, and does not stop the service.
package daemon
