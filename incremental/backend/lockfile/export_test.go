package lockfile

// Free is FreeLocks on any file system.
var Free = Succession.free
