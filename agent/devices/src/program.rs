//! Compiles rules for devices to a BPF program, for version 2 of control groups.
//!
//! The kernel runs the program each time a process in the group opens or creates a device file. The
//! program returns 1 to permit that, and 0 to refuse it.

use crate::rules::{Kind, Rule};

/// An instruction of a BPF program, as the kernel reads it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(C)]
pub struct Instruction {
    code: u8,
    registers: u8,
    offset: i16,
    immediate: i32,
}

/// Loads 32 bits: `target = *(source + offset)`.
const LOAD: u8 = 0x61;
/// `target = source`.
const COPY: u8 = 0xbf;
/// `target = immediate`.
const SET: u8 = 0xb7;
/// `target &= immediate`.
const AND: u8 = 0x57;
/// `target >>= immediate`.
const SHIFT: u8 = 0x77;
/// Jumps if `target != immediate`.
const JUMP_UNEQUAL: u8 = 0x55;
/// Jumps if `target < immediate`, without signs.
const JUMP_LESS: u8 = 0xa5;
/// Jumps if `target > immediate`, without signs.
const JUMP_GREATER: u8 = 0x25;
/// Returns register 0.
const EXIT: u8 = 0x95;

/// Register with the result.
const RESULT: u8 = 0;
/// Register with the address of the request (`struct bpf_cgroup_dev_ctx`).
const REQUEST: u8 = 1;
/// Registers with the requested access, and with the type and number of the device.
const ACCESS: u8 = 2;
const KIND: u8 = 3;
const MAJOR: u8 = 4;
const MINOR: u8 = 5;
/// Register for intermediate results.
const SPARE: u8 = 6;

/// Bits of the requested access.
const CREATE: i32 = 1;
const READ: i32 = 2;
const WRITE: i32 = 4;

fn make(code: u8, target: u8, source: u8, offset: i16, immediate: i32) -> Instruction {
    // The kernel declares them as bit fields, whose order depends on the byte order.
    let registers =
        if cfg!(target_endian = "little") { source << 4 | target } else { target << 4 | source };
    Instruction { code, registers, offset, immediate }
}

/// Compiles a program that permits what one of the rules permits.
pub fn program(rules: &[Rule]) -> Vec<Instruction> {
    let mut program = vec![
        make(LOAD, ACCESS, REQUEST, 0, 0),
        make(LOAD, MAJOR, REQUEST, 4, 0),
        make(LOAD, MINOR, REQUEST, 8, 0),
        // The first field has the access in its upper half, and the type in its lower half.
        make(COPY, KIND, ACCESS, 0, 0),
        make(AND, KIND, 0, 0, 0xffff),
        make(SHIFT, ACCESS, 0, 0, 16),
    ];
    rules.iter().for_each(|rule| program.extend(check(rule)));
    program.extend([make(SET, RESULT, 0, 0, 0), make(EXIT, 0, 0, 0, 0)]);
    program
}

/// Returns the instructions for a rule. They continue with the next rule if this one does not
/// permit the request.
fn check(rule: &Rule) -> Vec<Instruction> {
    let kind = match rule.kind {
        Kind::Block => 1,
        Kind::Char => 2,
    };
    let bits = [(rule.access.read, READ), (rule.access.write, WRITE), (rule.access.create, CREATE)];
    let permitted = bits.iter().filter(|(has, _)| *has);
    let permitted = permitted.fold(0, |all, (_, bit)| all | bit);
    let mut block = vec![
        make(JUMP_UNEQUAL, KIND, 0, 0, kind),
        make(COPY, SPARE, ACCESS, 0, 0),
        make(AND, SPARE, 0, 0, (READ | WRITE | CREATE) & !permitted),
        make(JUMP_UNEQUAL, SPARE, 0, 0, 0),
    ];
    let (first, last) = rule.majors;
    // Numbers have at most 20 bits, so greater limits have no effect.
    let limit = |number: u32| i32::try_from(number).unwrap_or(i32::MAX);
    block.push(make(JUMP_LESS, MAJOR, 0, 0, limit(first)));
    block.push(make(JUMP_GREATER, MAJOR, 0, 0, limit(last)));
    let minor = rule.minor.map(limit);
    block.extend(minor.map(|minor| make(JUMP_UNEQUAL, MINOR, 0, 0, minor)));
    block.extend([make(SET, RESULT, 0, 0, 1), make(EXIT, 0, 0, 0, 0)]);
    let length = block.len();
    for (at, instruction) in block.iter_mut().enumerate() {
        if [JUMP_UNEQUAL, JUMP_LESS, JUMP_GREATER].contains(&instruction.code) {
            instruction.offset = (length - at - 1) as i16; // relative to the next instruction
        }
    }
    block
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::rules::{Access, Number, permits};

    /// Runs a program as the kernel would.
    fn run(program: &[Instruction], request: [u32; 3]) -> u64 {
        let mut registers = [0_u64; 11];
        let mut at = 0;
        loop {
            let Instruction { code, registers: both, offset, immediate } = program[at];
            let (target, source) = (usize::from(both & 0xf), usize::from(both >> 4));
            let immediate = immediate as i64 as u64;
            at += 1;
            let jumps = match code {
                LOAD => {
                    registers[target] = u64::from(request[offset as usize / 4]);
                    false
                }
                COPY => {
                    registers[target] = registers[source];
                    false
                }
                SET => {
                    registers[target] = immediate;
                    false
                }
                AND => {
                    registers[target] &= immediate;
                    false
                }
                SHIFT => {
                    registers[target] >>= immediate;
                    false
                }
                JUMP_UNEQUAL => registers[target] != immediate,
                JUMP_LESS => registers[target] < immediate,
                JUMP_GREATER => registers[target] > immediate,
                EXIT => return registers[0],
                other => panic!("unknown instruction {other:#x}"),
            };
            if jumps {
                at += offset as usize;
            }
        }
    }

    fn access() -> impl Strategy<Value = Access> {
        any::<(bool, bool, bool)>().prop_map(|(read, write, create)| Access { read, write, create })
    }

    fn kind() -> impl Strategy<Value = Kind> {
        prop_oneof![Just(Kind::Char), Just(Kind::Block)]
    }

    fn rule() -> impl Strategy<Value = Rule> {
        let majors = prop_oneof![
            Just((0, u32::MAX)),
            (0..4_u32, 0..4_u32).prop_map(|(first, more)| (first, first + more)),
        ];
        let minor = proptest::option::of(0..3_u32);
        (kind(), majors, minor, access()).prop_map(|(kind, majors, minor, access)| Rule {
            kind,
            majors,
            minor,
            access,
        })
    }

    proptest! {
        #[test]
        fn program_permits_what_the_rules_permit(
            rules in proptest::collection::vec(rule(), 0..6),
            kind in kind(), major in 0..8_u32, minor in 0..4_u32, access in access(),
        ) {
            let bits = [(access.create, 1), (access.read, 2), (access.write, 4)];
            let bits = bits.iter().filter(|(has, _)| *has).fold(0, |all, (_, bit)| all | bit);
            let number = match kind { Kind::Block => 1, Kind::Char => 2 };
            let result = run(&program(&rules), [bits << 16 | number, major, minor]);
            let permitted = permits(&rules, Number { kind, major, minor }, access);
            prop_assert_eq!(result, u64::from(permitted));
        }
    }
}
