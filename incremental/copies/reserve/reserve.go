// Package reserve decides how much of a disk is left to the site by the writes that can wait: healing, the older
// chains of ship --all, and scheduled drills. Backups, replays, recoveries and repairs do not ask.
//
// [Of] is the rule. A [Site] gathers its facts, and a [Guard] admits writes:
//
//	release, err := site.Guard().Claim(ctx, reserve.CanWait, reserve.Write{To: reserve.Dir(dir), Bytes: size})
//
// A disk that reports no free space, such as a bucket or an SFTP server without statvfs, admits every write.
package reserve

// DefaultMinFree is the default of the setting min-free.
const DefaultMinFree = 1 << 30

// Uses is what a site has on one file system.
type Uses struct {
	DiskSize int64
	MinFree  *int64 // the setting; nil: it is not set
	IsUsed   bool   // the file system has Data.fs, blobs or a copy
	Copies   int    // on the file system; each gets the next full backup
	Full     int64  // the expected size of that backup
	Data     int64  // the size of Data.fs if it is on the file system, which is what a pack may write
}

// Reserve is the space that must stay free on a file system, in bytes.
type Reserve struct {
	MinFree, Backups, Pack int64
}

// Of returns the reserve of a file system. The default of min-free counts up to a tenth of the disk: all of it would
// stop every write to a small one.
func Of(u Uses) Reserve {
	if !u.IsUsed {
		return Reserve{}
	}
	r := Reserve{MinFree: min(DefaultMinFree, u.DiskSize/10), Backups: int64(u.Copies) * u.Full, Pack: u.Data}
	if u.MinFree != nil {
		r.MinFree = *u.MinFree
	}
	return r
}

// Total returns the sum of the parts.
func (r Reserve) Total() int64 { return r.MinFree + r.Backups + r.Pack }

// Urgency says how much of the reserve a write must leave.
type Urgency int

const (
	// CanWait leaves all of the reserve.
	CanWait Urgency = iota
	// Urgent is for the healing that makes the newest chain whole. Without it the copy needs a full backup, which
	// takes more space. It leaves only min-free, and may always take a hundredth of the free space.
	Urgent
)

// Left returns the bytes that a write must leave on a disk with that much free space.
func (r Reserve) Left(u Urgency, free int64) int64 {
	if u == Urgent {
		return min(r.MinFree, free-free/100)
	}
	return r.Total()
}
