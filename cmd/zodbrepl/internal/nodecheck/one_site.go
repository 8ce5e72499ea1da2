package nodecheck

import (
	"fmt"
	"os"
	"slices"
	"syscall"

	"zodbrepl/cmd/zodbrepl/internal/config"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/internal/zconfig"
)

// WhySeveralSites returns the evidence that a person has written unrelated sites into one configuration, or "" if
// there is none. The databases of one site have one owner, and are in one zeo.conf.
func WhySeveralSites(file config.File) string {
	var served []zconfig.Storage
	if file.SiteConfig != "" {
		served, _ = readFileStorages(file.SiteConfig) // check reports the error
	}

	owners := map[uint32]string{}
	for _, storage := range file.Storages {
		db := site.Of(storage)
		isServed := func(st zconfig.Storage) bool { return mayBe(st.Data, site.Absolute(db.Data)) }
		if db.Data != "" && len(served) > 0 && !slices.ContainsFunc(served, isServed) {
			return fmt.Sprintf("%s is not in %s", db.Name, file.SiteConfig)
		}

		fi, err := os.Stat(db.Data)
		if err != nil { // its disk may be the one that was lost
			continue
		}
		uid := fi.Sys().(*syscall.Stat_t).Uid
		for other, name := range owners {
			if other != uid {
				return fmt.Sprintf("%s and %s have different owners", name, db.Name)
			}
		}
		owners[uid] = db.Name
	}
	return ""
}
