package browse

import (
	"fmt"

	"zodbrepl/filestorage"
	"zodbrepl/restore/browse/graph"
)

// IsRestorable reports whether restore_item.py can put an object back: it is Dexterity content in a Plone of Python 3.
func IsRestorable(v graph.View, x graph.Value) bool {
	return x.Text("_plone.uuid") != "" && !isPloneSite(x) && isOfPython3(v)
}

// IsRevertibleSite reports whether restore_item.py can revert the items of an object: it is a Plone site of Python 3.
func IsRevertibleSite(v graph.View, x graph.Value) bool { return isPloneSite(x) && isOfPython3(v) }

func isPloneSite(x graph.Value) bool {
	return x.Text("portal_type") == "Plone Site" || x.Class() == ploneSite
}

func isOfPython3(v graph.View) bool {
	magic, err := v.File().Magic()
	return err == nil && magic != "FS21"
}

const ploneSite = "Products.CMFPlone.Portal.PloneSite"

// ScriptName returns how restore_item.py selects an item: by its path if that led to it, and else by its oid.
func ScriptName(path string, oid filestorage.OID, hadPath bool) string {
	if hadPath {
		return graph.Typable(path)
	}
	return fmt.Sprintf("%#x", uint64(oid))
}

// HasParent reports whether an object is known to refer to its container, so that its export needs --cut-parents.
func HasParent(x graph.Value) bool {
	parent, _ := x.Item("__parent__")
	registry, _ := x.Item(graph.Utilities) // of a subsite
	return parent.V != nil || registry.V != nil
}

// Restoration says how restore_item.py puts a deleted item back. It is empty if the script cannot.
type Restoration struct {
	// ScriptName selects the item, or the folder with which it was deleted.
	ScriptName string `json:"-"`
	// RestoreCommand runs the script. The caller sets it.
	RestoreCommand string `json:"restore_command,omitempty"`
}
