//! Shows valgrind which places of the slabs are in use. To valgrind a slab is otherwise one mapping, in which every access is valid.
//!
//! Only builds with debug assertions for x86-64 send these client requests. Outside of valgrind a request changes nothing.
//! The numbers and the instruction sequence are those of `valgrind.h` and `memcheck.h` in valgrind 3.19.
//!
//! Places have no gaps between them, so valgrind cannot see an access that runs into a neighbour in use.

use std::ptr::NonNull;

const MALLOCLIKE_BLOCK: usize = 0x1301;
const FREELIKE_BLOCK: usize = 0x1302;
const MAKE_MEM_NOACCESS: usize = u32::from_be_bytes([b'M', b'C', 0, 0]) as usize;
const MAKE_MEM_DEFINED: usize = MAKE_MEM_NOACCESS + 2;

/// Marks these bytes as allocated and uninitialised.
#[inline(always)]
pub(super) fn allocated(place: NonNull<u8>, bytes: usize) {
    request(MALLOCLIKE_BLOCK, place, bytes);
}

/// Marks the place as freed. Valgrind then reports any access to it, and a second free.
#[inline(always)]
pub(super) fn freed(place: NonNull<u8>) {
    request(FREELIKE_BLOCK, place, 0);
}

/// Makes valgrind report any access to these bytes.
#[inline(always)]
pub(super) fn forbid(start: NonNull<u8>, bytes: usize) {
    request(MAKE_MEM_NOACCESS, start, bytes);
}

/// Marks these bytes as accessible, so that the allocator itself can read and write them.
#[inline(always)]
pub(super) fn permit(start: NonNull<u8>, bytes: usize) {
    request(MAKE_MEM_DEFINED, start, bytes);
}

#[cfg(all(debug_assertions, target_arch = "x86_64", not(miri)))]
#[inline(always)]
fn request(code: usize, start: NonNull<u8>, bytes: usize) {
    let words = [code, start.addr().get(), bytes, 0, 0, 0];
    // SAFETY: the rotations add up to two whole turns, and the exchange is with the same register, so only flags change.
    // Valgrind reads the words through `rax`, and writes `rdx`.
    unsafe {
        std::arch::asm!(
            "rol rdi, 3", "rol rdi, 13", "rol rdi, 61", "rol rdi, 51", "xchg rbx, rbx",
            in("rax") words.as_ptr(),
            inout("rdx") 0_usize => _,
            options(nostack),
        );
    }
}

#[cfg(not(all(debug_assertions, target_arch = "x86_64", not(miri))))]
#[inline(always)]
fn request(_code: usize, _start: NonNull<u8>, _bytes: usize) {}

#[cfg(test)]
mod tests {
    use crate::memory::heap;

    /// `./test --only valgrind` fails unless valgrind reports this read.
    #[test]
    #[ignore = "reads freed memory on purpose"]
    fn planted_use_after_free() {
        let (place, neighbour) = (heap::allocate(40), heap::allocate(40));
        // SAFETY: the places are freed once. The read breaks the contract of `free`, but slabs are never unmapped.
        unsafe {
            heap::free(place, 40);
            std::hint::black_box(place.add(16).read_volatile());
            heap::free(neighbour, 40);
        }
    }
}
