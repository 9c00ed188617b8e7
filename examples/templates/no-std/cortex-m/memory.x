/* Less than the emulated board has, so that the program fails if the core outgrows its documented size. */
MEMORY {
  FLASH : ORIGIN = 0, LENGTH = 188K
  RAM : ORIGIN = 0x20000000, LENGTH = 32K
}
