package zconfig

import (
	"cmp"
	"slices"
)

// The types of storages that have a meaning of their own here.
const (
	FileStorage = "filestorage"
	ZEOClient   = "zeoclient"
	RelStorage  = "relstorage"
)

// Storage is a storage that keeps data itself, as opposed to one that wraps another.
type Storage struct {
	Type string
	// Name is that of the outermost section, by which ZEO or Zope knows the storage. It may be empty.
	Name string
	At   Position
	// Data and Blobs are the paths of a FileStorage. Blobs is zero if it has no blob directory.
	Data, Blobs Path
	// Wrappers are the types of the unknown sections around it, which may keep data elsewhere.
	Wrappers []string
	Server   string // of a ZEO client; "": not known
}

// Path is a path as it is written. The server resolves a relative one in its working directory, whatever the directory
// of the configuration is.
type Path struct {
	Value
	Tilde bool // the server takes a leading ~ for a home directory
}

// IsServer reports whether a file configures a ZEO server.
func (s *Section) IsServer() bool {
	return slices.ContainsFunc(s.Sections, func(s *Section) bool { return s.Type == "zeo" })
}

// Storages returns the storages of a file in their order, without those that are only in memory.
func (s *Section) Storages() (all []Storage, err error) {
	isServer := s.IsServer()
	for _, top := range s.Sections {
		if top.Type == "zeo" || top.Type == "eventlog" || top.Type == "runner" {
			continue
		}
		found, err := top.storages(Storage{Name: top.Name}, isServer)
		if err != nil {
			return nil, err
		}
		all = append(all, found...)
	}
	return all, nil
}

// storages returns the storages in a section. st has what the sections around it contribute, and isStorage says that
// only a storage can stand here.
func (s *Section) storages(st Storage, isStorage bool) (all []Storage, err error) {
	st.Type, st.At = s.Type, s.At
	switch s.Type {
	case FileStorage:
		err = s.readPaths(&st)
		return []Storage{st}, err
	case ZEOClient, "clientstorage":
		st.Type = ZEOClient
		if servers := s.Values["server"]; len(servers) > 0 && servers[0].Unset == "" {
			st.Server = servers[0].Text
		}
		return []Storage{st}, nil
	case RelStorage:
		return []Storage{st}, nil
	case "temporarystorage", "mappingstorage":
		return nil, nil
	case "blobstorage":
		var blobs Value
		if blobs, err = s.single("blob-dir"); err != nil {
			return nil, err
		}
		st.Blobs, isStorage = cmp.Or(st.Blobs, Path{Value: blobs}), true
	case "zodb", "zodb_db", "zlibstorage", "serverzlibstorage":
		isStorage = true
	default:
		if isStorage && len(s.Sections) == 0 {
			return []Storage{st}, nil
		}
		st.Wrappers = append(slices.Clip(st.Wrappers), s.Type)
	}
	for _, inner := range s.Sections {
		found, err := inner.storages(st, isStorage)
		if err != nil {
			return nil, err
		}
		all = append(all, found...)
	}
	return all, nil
}

// readPaths adds the paths of a <filestorage>.
func (s *Section) readPaths(st *Storage) error {
	data, err := s.single("path")
	if err != nil {
		return err
	}
	blobs, err := s.single("blob-dir")
	switch {
	case err != nil:
		return err
	case data.Text == "":
		return s.At.Errorf("<filestorage> has no path")
	case blobs.Text != "" && st.Blobs.Text != "":
		return blobs.At.Errorf("the storage has another blob-dir at %s", st.Blobs.At)
	case blobs.Text != "":
		st.Blobs = Path{blobs, true}
	}
	st.Data = Path{data, true}
	return nil
}

// single returns the only value of a key, or the zero Value.
func (s *Section) single(key string) (Value, error) {
	switch values := s.Values[key]; len(values) {
	case 0:
		return Value{}, nil
	case 1:
		return values[0], values[0].complete()
	default:
		return Value{}, values[1].At.Errorf("%s is given twice, first at %s", key, values[0].At)
	}
}
