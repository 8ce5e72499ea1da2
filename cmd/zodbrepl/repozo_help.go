package main

// repozoHelp is the text of repozo --help, and the description of the command in zodbrepl's own help.
const repozoHelp = `Replaces ZODB's repozo, with the same options, behaviour and exit
codes: in a cron line or a buildout, only one word changes. zodbrepl and
repozo can share one repository. When it is run through a link named repozo,
zodbrepl acts as repozo.

   repozo -B -r DIR -f DATA.FS [-FQzkv] [--blobs BLOBS | --no-blobs]
                                              back up: a delta if possible,
                                              else a full backup
   repozo -R -r DIR [-o FILE [--blobs BLOBS]] [-D DATE] [-wv]
                                              recover
   repozo -V -r DIR [-Qv]                     verify

   -B, --backup            back up a Data.fs, also while a server writes to it
   -R, --recover           build a Data.fs from the backups
   -V, --verify            verify the backups
   -r, --repository DIR    the directory of the backups; it must exist
   -v, --verbose           report each step on standard error
   -h, --help              print this text and exit; -h prints a summary
 with -B:
   -f, --file DATA.FS      the file to back up
   -F, --full              make a full backup
   -Q, --quick             compare only the end of the last backup with Data.fs.
                           Without it, all of Data.fs is compared, and the
                           stored newest chain is read
   -z, --gzip              compress; without it, bytes are stored uncompressed
   -k, --kill-old-on-full  after a full backup is safely on disk, remove all
                           older backups
       --blobs BLOBS       also back up the blobs in the directory BLOBS. ZODB's
                           repozo has no such option
       --no-blobs          do not warn that blobs are not backed up: another
                           tool backs them up
 with -R:
   -D, --date DATE         yyyy-mm-dd[-hh[-mm[-ss]]] in UTC: use the backups
                           whose name is at most DATE, compared as text, so that
                           2024-01-01 excludes that day. By default the newest.
                           For a recovery point between two backups, use
                           zodbrepl recover --at
   -o, --output FILE       by default standard output
   -w, --with-verify       is always on
       --blobs BLOBS       also recover the blobs, into the blob directory BLOBS
                           of FILE
 with -V:
   -Q, --quick             check stored sizes and SHA-256 only, without
                           decompressing

An option may be shortened as long as it is unambiguous. Options of one letter
may be bundled: repozo -BzQr DIR -f DATA.FS

All differences from ZODB's repozo are on the safe side:
 - A backup fails if another backup is running in the repository, if Data.fs
   belongs to a standby or to another database than the repository, if its
   structure is damaged, or if another host was promoted.
 - A full backup without -F causes a warning on standard error: Data.fs was
   packed, or a stored backup is damaged.
 - Each backup gets an entry in the directory log, and no index. The newest
   chain of ZODB's repozo is read once for its entry, also with -Q.
 - A backup from another host or path than the previous backup fails: Data.fs
   may be a copy. If this is the same database: zodbrepl backup --adopt, once.
 - A backup fails if Data.fs is missing backed-up transactions and no pack
   explains that. If this is intended: zodbrepl backup --replaced, once.
 - -R verifies everything that it reads. FILE and FILE.index are renamed into
   place after verification; until then an old FILE stays, so there must be
   free space for both. If the old FILE is a prefix of the new one, -R only
   appends to it. -R refuses a FILE that a server has open, that belongs to a
   standby, or that is a link, and one with transactions that are not backed
   up, which zodbrepl recover --discard drops. The unchanged result of an
   earlier -R is replaced also after a pack. -R does not use files that the
   .dat does not list.
 - A DATE of another form is refused. Without -D the newest backup is used, even
   if its name is in the future because a clock was wrong.
 - -V verifies all chains, and that no backup is missing between two others.`

// repozoShortHelp is the text of repozo -h. It fits a screen.
const repozoShortHelp = `zodbrepl repozo - ` + repozoPurpose + `

Usage:
   zodbrepl repozo -B|-R|-V [options]

Example:
   ` + repozoExample + `

Common options:
   -B, --backup                 back up a Data.fs: a delta if possible
   -R, --recover                build a Data.fs from the backups
   -V, --verify                 verify the backups
   -r, --repository DIR         the directory of the backups; it must exist
   -f, --file DATA.FS           with -B: the file to back up
   -F, --full                   with -B: make a full backup
   -Q, --quick                  with -B: compare only the end of the last backup
   -z, --gzip                   with -B: compress
   -D, --date DATE              with -R: yyyy-mm-dd[-hh[-mm[-ss]]] in UTC
   -o, --output FILE            with -R: the Data.fs to write
       --blobs BLOBS            also back up or recover this blob directory

zodbrepl repozo --help shows the details, all options and the exit codes.
`

const repozoPurpose = "act as ZODB's repozo, with its options and exit codes"

const repozoExample = "zodbrepl repozo -BzQ -r /var/backups/zodb -f /srv/zeo/Data.fs"

const repozoExits = `Exit codes:
    0  done
    1  any failure, also a wrong command line; the message is on standard error`
