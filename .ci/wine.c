// Gives wine 8 what Rust's std gets from Windows 10: random numbers, and the replacement and removal of open files.
// It takes the place of bcryptprimitives.dll, which every Rust program loads.

#include <windows.h>
#include <bcrypt.h>

enum { LINUX_RENAME = 82, LINUX_UNLINK = 87, DISPOSITION_INFO_EX = 21 };

BOOL ProcessPrng(BYTE *out, SIZE_T count) {
    return !BCryptGenRandom(0, out, count, BCRYPT_USE_SYSTEM_PREFERRED_RNG);
}

// Makes a system call of Linux, unless the first path is a directory or read-only.
static BOOL on_linux(INT64 call, LPCWSTR first, LPCWSTR second) {
    if (GetFileAttributesW(first) & (FILE_ATTRIBUTE_DIRECTORY | FILE_ATTRIBUTE_READONLY)) return FALSE;
    char *(*name)(LPCWSTR) = (void *)GetProcAddress(GetModuleHandleA("kernel32"), "wine_get_unix_file_name");
    char *a = name(first), *b = name(second);
    __asm__ volatile("syscall" : "+a"(call) : "D"(a), "S"(b) : "rcx", "r11", "memory");
    HeapFree(GetProcessHeap(), 0, a);
    HeapFree(GetProcessHeap(), 0, b);
    return call == 0;
}

// Returns whether a file is open without shared deletion. Windows neither renames nor replaces it.
static BOOL is_in_use(LPCWSTR path) {
    DWORD shared = FILE_SHARE_READ | FILE_SHARE_WRITE | FILE_SHARE_DELETE;
    HANDLE file = CreateFileW(path, DELETE, shared, 0, OPEN_EXISTING, 0, 0);
    if (file == INVALID_HANDLE_VALUE) return GetLastError() == ERROR_SHARING_VIOLATION;
    CloseHandle(file);
    return FALSE;
}

static BOOL move_file(LPCWSTR from, LPCWSTR to, DWORD flags) {
    DWORD error = is_in_use(from) ? ERROR_SHARING_VIOLATION : is_in_use(to) ? ERROR_ACCESS_DENIED : 0;
    if (error) {
        SetLastError(error);
        return FALSE;
    }
    return (flags & MOVEFILE_REPLACE_EXISTING && on_linux(LINUX_RENAME, from, to)) || MoveFileExW(from, to, flags);
}

static BOOL delete_file(LPCWSTR path) {
    return on_linux(LINUX_UNLINK, path, path) || DeleteFileW(path);
}

// `remove_dir_all` removes files by their handles.
static BOOL set_information(HANDLE file, int class, void *information, DWORD size) {
    WCHAR path[1024];
    BOOL removes = class == DISPOSITION_INFO_EX && GetFinalPathNameByHandleW(file, path, ARRAYSIZE(path), 0);
    return (removes && on_linux(LINUX_UNLINK, path, path)) || SetFileInformationByHandle(file, class, information, size);
}

// Puts the three replacements above into the program's table of imports.
BOOL DllMain(HINSTANCE, DWORD reason, void *) {
    if (reason != DLL_PROCESS_ATTACH) return TRUE;
    BYTE *program = (BYTE *)GetModuleHandleA(0);
    IMAGE_NT_HEADERS *headers = (void *)(program + ((IMAGE_DOS_HEADER *)program)->e_lfanew);
    IMAGE_DATA_DIRECTORY table = headers->OptionalHeader.DataDirectory[IMAGE_DIRECTORY_ENTRY_IAT];
    void **imports = (void *)(program + table.VirtualAddress);
    DWORD earlier;
    VirtualProtect(imports, table.Size, PAGE_READWRITE, &earlier);
    for (size_t at = 0; at < table.Size / sizeof *imports; at++) {
        if (imports[at] == MoveFileExW) imports[at] = move_file;
        if (imports[at] == DeleteFileW) imports[at] = delete_file;
        if (imports[at] == SetFileInformationByHandle) imports[at] = set_information;
    }
    return TRUE;
}
