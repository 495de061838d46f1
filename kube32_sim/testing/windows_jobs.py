"""Tie a process and its descendants to a Windows job object, which kills them at the latest when this process ends."""

import ctypes
import sys

assert sys.platform == "win32"  # Type checkers skip the rest of this module on other platforms.

CREATE_SUSPENDED = 0x4
_PROCESS_ALL_ACCESS = 0x1FFFFF
_EXTENDED_LIMIT_INFORMATION = 9
_KILL_ON_JOB_CLOSE = 0x2000
_kernel32 = ctypes.WinDLL("kernel32")


def resume_in_job(pid: int) -> int:
    """Put a suspended process into a new job, before it can start children. Resume it, and return the job's handle."""
    job: int = _kernel32.CreateJobObjectW(None, None)
    # On 64-bit Windows, JOBOBJECT_EXTENDED_LIMIT_INFORMATION has 18 words, and LimitFlags is in the third.
    limits = (ctypes.c_uint64 * 18)(0, 0, _KILL_ON_JOB_CLOSE)
    _kernel32.SetInformationJobObject(job, _EXTENDED_LIMIT_INFORMATION, limits, ctypes.sizeof(limits))
    process = _kernel32.OpenProcess(_PROCESS_ALL_ACCESS, False, pid)
    try:
        if not _kernel32.AssignProcessToJobObject(job, process):
            _kernel32.TerminateProcess(process, 1)
            raise OSError("Windows refused to put the process into a job object")
        ctypes.WinDLL("ntdll").NtResumeProcess(process)
    finally:
        _kernel32.CloseHandle(process)
    return job


def kill_job(job: int) -> None:
    _kernel32.TerminateJobObject(job, 1)
