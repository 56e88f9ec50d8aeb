//! Downcasts. `Any` returns the whole `TypeId` from a virtual call, here the call compares it.

use std::any::TypeId;

/// The concrete type behind a trait object.
///
/// # Safety
/// `is_type` may only return true for the `TypeId` of `Self`. The only implementation is the one for
/// all types below.
pub(crate) unsafe trait HasType: 'static {
    fn is_type(&self, id: &TypeId) -> bool;
}

// SAFETY: compares with the `TypeId` of `Self`.
unsafe impl<T: 'static> HasType for T {
    #[inline]
    fn is_type(&self, id: &TypeId) -> bool {
        *id == TypeId::of::<T>()
    }
}

/// Returns the value behind a trait object if it is a `T`.
#[inline]
pub(crate) fn cast_mut<T: 'static, D: HasType + ?Sized>(value: &mut D) -> Option<&mut T> {
    // Not `value.is_type`, which would be about the reference.
    if !D::is_type(value, const { &TypeId::of::<T>() }) {
        return None;
    }
    // SAFETY: the value is a `T`, by the contract of `HasType`, and exclusively borrowed.
    Some(unsafe { &mut *std::ptr::from_mut(value).cast::<T>() })
}

/// Returns the owned value behind a trait object if it is a `T`, and drops it otherwise.
#[inline]
pub(crate) fn cast_box<T: 'static, D: HasType + ?Sized>(value: Box<D>) -> Option<Box<T>> {
    if !D::is_type(&value, const { &TypeId::of::<T>() }) {
        return None;
    }
    // SAFETY: the value is a `T`, by the contract of `HasType`, so its box was allocated for a `T`.
    Some(unsafe { Box::from_raw(Box::into_raw(value).cast::<T>()) })
}

#[cfg(test)]
mod tests {
    use super::*;

    trait Named: HasType {}
    impl Named for String {}
    impl Named for u64 {}

    #[test]
    fn values_are_cast_to_their_own_type_only() {
        let mut all: [Box<dyn Named>; 2] = [Box::new("text".to_owned()), Box::new(7u64)];
        assert_eq!(cast_mut::<u64, _>(&mut *all[0]), None);
        assert_eq!(cast_mut::<u64, _>(&mut *all[1]), Some(&mut 7));
        if let Some(text) = cast_mut::<String, _>(&mut *all[0]) {
            text.push('s');
        }
        let [text, number] = all;
        assert_eq!(cast_box::<String, _>(number), None);
        assert_eq!(*cast_box::<String, _>(text).expect("it is one"), "texts");
    }
}
