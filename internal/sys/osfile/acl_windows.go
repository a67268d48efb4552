package osfile

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"unsafe"

	"golang.org/x/sys/windows"
)

// SetDirMode makes a directory private, unless mode lets others read it. A private directory
// inherits no rights from its parent. A directory that is already private keeps its access control
// list.
func SetDirMode(dir string, mode fs.FileMode) error {
	if mode&0o044 != 0 {
		return nil
	}
	if stranger, err := FindStranger(dir); err != nil || stranger == "" {
		return err
	}
	me, err := windows.GetCurrentProcessToken().GetTokenUser()
	if err != nil {
		return err
	}
	return ReserveFor(dir, me.User.Sid)
}

// ReserveFor lets only one account, the system and administrators use a file, or a directory and
// what is in it.
func ReserveFor(path string, account *windows.SID) error {
	inherit := ""
	if info, err := os.Stat(path); err == nil && info.IsDir() {
		inherit = "OICI"
	}
	sddl := fmt.Sprintf("D:P(A;%[1]s;FA;;;%[2]s)(A;%[1]s;FA;;;SY)(A;%[1]s;FA;;;BA)", inherit, account)
	descriptor, err := windows.SecurityDescriptorFromString(sddl)
	if err != nil {
		return err
	}
	if err := setAccessList(path, descriptor); err != nil {
		return &fs.PathError{Op: "set the access control list of", Path: path, Err: err}
	}
	return nil
}

func setAccessList(path string, descriptor *windows.SECURITY_DESCRIPTOR) error {
	const what = windows.DACL_SECURITY_INFORMATION | windows.PROTECTED_DACL_SECURITY_INFORMATION
	list, _, err := descriptor.DACL()
	if err != nil {
		return err
	}
	// This also changes what the files in a directory inherit.
	if err := windows.SetNamedSecurityInfo(extendPath(path), windows.SE_FILE_OBJECT, what, nil, nil, list, nil); err != nil {
		return err
	}
	// Wine adds the parent's entries although the list is protected, so set the list again through
	// a handle. On real Windows, this changes nothing.
	name, err := windows.UTF16PtrFromString(extendPath(path))
	if err != nil {
		return err
	}
	handle, err := windows.CreateFile(name, windows.READ_CONTROL|windows.WRITE_DAC,
		shareAll, nil, windows.OPEN_EXISTING, windows.FILE_FLAG_BACKUP_SEMANTICS, 0)
	if err != nil {
		return err
	}
	return errors.Join(windows.SetKernelObjectSecurity(handle, what, descriptor), windows.CloseHandle(handle))
}

// FindStranger returns the name of an account that owns a file or has any right to it, other than
// this process's account, the system and the administrators. It returns "" if there is none.
func FindStranger(path string) (string, error) {
	me, err := windows.GetCurrentProcessToken().GetTokenUser()
	if err != nil {
		return "", err
	}
	accounts, err := listAccounts(path)
	if err != nil {
		return "", &fs.PathError{Op: "read the access control list of", Path: path, Err: err}
	}
	for _, sid := range accounts {
		if sid.Equals(me.User.Sid) || slices.ContainsFunc(trustedAccounts, sid.IsWellKnown) {
			continue
		}
		if name, _, _, err := sid.LookupAccount(""); err == nil {
			return name, nil
		}
		return sid.String(), nil
	}
	return "", nil
}

// trustedAccounts can read every file anyway, or stand for the owner.
var trustedAccounts = []windows.WELL_KNOWN_SID_TYPE{
	windows.WinLocalSystemSid, windows.WinBuiltinAdministratorsSid, windows.WinCreatorOwnerSid, windows.WinCreatorOwnerRightsSid,
}

// listAccounts returns a file's owner and all accounts to which its access control list grants a
// right.
func listAccounts(path string) ([]*windows.SID, error) {
	descriptor, err := windows.GetNamedSecurityInfo(extendPath(path), windows.SE_FILE_OBJECT,
		windows.DACL_SECURITY_INFORMATION|windows.OWNER_SECURITY_INFORMATION)
	if err != nil {
		return nil, err
	}
	list, _, err := descriptor.DACL()
	if err != nil || list == nil { // without a list, as on FAT, everybody may do everything
		everyone, err := windows.CreateWellKnownSid(windows.WinWorldSid)
		return []*windows.SID{everyone}, err
	}
	owner, _, err := descriptor.Owner()
	if err != nil {
		return nil, err
	}
	accounts := []*windows.SID{owner}
	for i := range uint32(list.AceCount) {
		var entry *windows.ACCESS_ALLOWED_ACE
		if err := windows.GetAce(list, i, &entry); err != nil {
			return nil, err
		}
		if entry.Header.AceType == windows.ACCESS_ALLOWED_ACE_TYPE {
			accounts = append(accounts, (*windows.SID)(unsafe.Pointer(&entry.SidStart)))
		}
	}
	return accounts, nil
}
