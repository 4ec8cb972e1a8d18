// Adds the letter E: to the list of drives, or removes it if there is an argument. Wine reads its links only at its start.
#include <windows.h>

int main(int count, char **arguments) {
    DWORD flags = DDD_RAW_TARGET_PATH | (count > 1 ? DDD_REMOVE_DEFINITION : 0);
    return !DefineDosDeviceA(flags, "E:", "\\Device\\HarddiskVolume1");
}
